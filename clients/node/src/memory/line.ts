// The granting rule of internal/rule/line.go and internal/backlog/queue.go, for one key.
import { fitsBeside, type Size, unitsOf } from "../rules/size.js";
import type { Cancellation } from "../runtime/cancellation.js";
import { clearTimeout, setTimeout } from "../runtime/timers.js";
import type { Notice } from "../types.js";
import { storeTime } from "./clock.js";

/** A holder or a waiter. Its times are on the clock of `storeTime`. */
export interface Entry extends Size {
  readonly id: string;
  readonly label: string;
  readonly ttl: number;
  /** The period of a once job, or 0 for any other lock. */
  every: number;
  expiry: number;
  /** A waiter has the token 0. */
  token: number;
  periodEnd: number;
  /** True for a released once job, which blocks the key until its period expires. */
  done: boolean;
  /** The latest release request. */
  notice?: Notice;
  /** True until a renewal has returned that request. */
  unheard?: boolean;
}

/** Keeps a key's holders and waiters in order of arrival. An entry never overtakes a waiter that it would delay. */
export class Line {
  readonly #entries = new Map<string, Entry>();
  readonly #sleepers = new Map<string, () => void>();

  get holders(): Entry[] {
    return [...this.#entries.values()].filter(({ token }) => token > 0);
  }

  get firstWaiter(): Entry | undefined {
    return [...this.#entries.values()].find(({ token }) => token === 0);
  }

  /** Returns the entry to name in an error: the holder that expires last, or else the first waiter. */
  get blocker(): Entry | undefined {
    return this.holders.sort((a, b) => b.expiry - a.expiry)[0] ?? this.firstWaiter;
  }

  find(id: string): Entry | undefined {
    return this.#entries.get(id);
  }

  /** An entry that is already in the line keeps its place. */
  add(entry: Entry): void {
    this.#entries.set(entry.id, entry);
  }

  remove(id: string): void {
    if (this.#entries.delete(id)) this.wake();
  }

  /** Ends the lease of a once job, whose entry then blocks the key for the rest of its period. */
  keepForPeriod(entry: Entry): void {
    entry.done = true;
    entry.expiry = entry.periodEnd;
    this.wake(); // The waiters have set their timers for the TTL, which may end later.
  }

  expire(): void {
    const time = storeTime();
    for (const { id, expiry } of this.#entries.values()) {
      if (expiry <= time) this.remove(id);
    }
  }

  /** Reports whether the entry and all waiters ahead of it fit beside the holders, within the smallest of their capacities. */
  hasRoom({ id, weight, capacity }: Entry): boolean {
    let taken = this.holders.reduce((sum, holder) => sum + unitsOf(holder), 0);
    let limit = capacity;
    for (const ahead of this.#entries.values()) {
      if (ahead.id === id) break;
      if (ahead.token > 0) continue;
      taken += ahead.weight;
      limit = Math.min(limit, ahead.capacity);
    }
    return fitsBeside(taken, { weight, capacity: limit });
  }

  /** Resolves when the line may have room for the caller, when signal is aborted, or after timeoutMs. */
  sleep(id: string, timeoutMs: number, signal?: Cancellation): Promise<void> {
    const untilExpiry = [...this.#entries.values()].reduce((first, { expiry }) => Math.min(first, expiry), Infinity) - storeTime();
    return new Promise((resolve) => {
      const wake = (): void => {
        clearTimeout(timer);
        stopListening?.();
        this.#sleepers.delete(id);
        resolve();
      };
      const timer = setTimeout(wake, Math.max(Math.ceil(Math.min(timeoutMs, untilExpiry)), 1));
      const stopListening = signal?.onAbort(wake);
      this.#sleepers.set(id, wake);
    });
  }

  /** Wakes the first waiter, whose grant wakes the next, and the callers that wait without a place in the line. */
  wake(): void {
    const first = this.firstWaiter?.id;
    for (const [id, wake] of this.#sleepers) {
      if (id === first || !this.#entries.has(id)) wake();
    }
  }
}
