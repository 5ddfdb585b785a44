import {
  ASK_EVERY, type Caller, type Doubt, Entry, type Granted, type Holdings, type Rival, Wait,
} from "../rules/holdings.js";
import { List, type Remove } from "../runtime/list.js";
import { clearTimeout, now, setTimeout, timeoutsAreFake } from "../runtime/timers.js";

/** Whatever renews a grant: its lease, or the caller that waits for its rivals. */
interface Renewer {
  /** Finds out now whether the store still has the lock, and tells the Holding. */
  hurry(): void;
}

/**
 * Keeps one grant in its client's Holdings. It times the margin of lost work, and wakes the callers that wait for it. It
 * sends no request itself.
 */
export class Holding {
  renewer?: Renewer;

  readonly #holdings: Holdings<Holding>;
  readonly #entry: Entry<Holding>;
  readonly #ttlMs: number;
  #rivals?: readonly Rival<Holding>[]; // set until the wait for them begins
  #askedAt?: number; // set while a question has no answer
  #marginTimer?: NodeJS.Timeout;
  #listeners?: List<() => void>;

  constructor(holdings: Holdings<Holding>, granted: Granted, ttlMs: number) {
    this.#holdings = holdings;
    this.#entry = new Entry<Holding>(this, granted);
    this.#ttlMs = ttlMs;

    const rivals = holdings.add(this.#entry);
    if (rivals.length > 0) this.#rivals = rivals;
  }

  get hasRivals(): boolean {
    return this.#rivals !== undefined;
  }

  /** Read it before a request is sent, and pass it to confirm. */
  get doubt(): Doubt {
    return this.#entry.doubt;
  }

  beginWait(caller: Caller, at: number): Wait<Holding> {
    const wait = new Wait(this.#entry, this.#rivals ?? [], caller, at);
    this.#rivals = undefined; // Otherwise each lease would keep all the earlier ones in memory.
    return wait;
  }

  /** Calls listener whenever the grant is confirmed, lost or removed. */
  onChange(listener: () => void): Remove {
    this.#listeners ??= new List();
    return this.#listeners.add(listener);
  }

  /**
   * Asks the store about the grant. Callers that come together share a request, or a semaphore's new holders would each
   * renew all the old ones. If the request is too old for one of them, confirm asks again.
   */
  ask(): void {
    const hasJustAsked = this.#askedAt !== undefined && now() - this.#askedAt < ASK_EVERY / 2;
    if (hasJustAsked) return;

    this.#askedAt = now();
    this.renewer?.hurry();
  }

  /** Records that a request has found the grant in the store. */
  confirm(doubt: Doubt): void {
    this.#askedAt = undefined;
    const mustAskAgain = this.#entry.confirm(doubt);
    if (mustAskAgain) this.ask();
    this.#notify();
  }

  /** Records the store's word that it no longer has the grant. working says that a run has the lease. */
  lose(reason: string, working: boolean): void {
    const marginMs = this.#holdings.lose(this.#entry, { forced: reason === "forced", working, ttlMs: this.#ttlMs });
    if (marginMs === 0 || timeoutsAreFake()) return this.remove(); // A fake timer might never end the margin.

    // No caller waits for a lease outside a run. If it stayed listed, each new permit of a semaphore would find no room, and
    // would ask about all the others.
    if (!working) return this.remove();

    this.#marginTimer = setTimeout(() => this.remove(), marginMs).unref();
    this.#notify();
  }

  /** Records that no new lease has to wait for this one. It may be called again. */
  remove(): void {
    if (this.#marginTimer) clearTimeout(this.#marginTimer);
    this.#holdings.remove(this.#entry);
    this.#notify();
  }

  #notify(): void {
    this.#listeners?.values().forEach((listener) => listener());
  }
}
