// Keeps a client from starting work beside its own holder, after the store has lost a lock. Times are in milliseconds.
//
// A store that has lost a claim grants its key again, while the holder still works. If both leases belong to one client,
// the client can tell: the new lease does not fit beside its older ones on that key, its rivals.
//
// The client can't tell which lease is lost, or why: responses overtake each other, a semaphore has many holders, and its
// capacity may have been raised. It therefore asks the store about each rival, and ends none itself. The caller gets the
// new lease when each rival is confirmed or has stopped, and the store has then confirmed the new lease too.
//
// Go and Python have the same rule, and all three must pass clients/testdata/own-holder.json.
import { isExclusive, type Size } from "./size.js";

/** How often the store is asked about a rival, because any request can be lost. */
export const ASK_EVERY = 1000;
/** How long a try waits for its rivals. A rival stays valid while the store says nothing. */
export const TRY_LIMIT = 5000;
const LONGEST_MARGIN = 1000;

/** What the store has granted. */
export interface Granted {
  readonly key: string;
  /** Leases with the same text here are on the same claim. */
  readonly claim: { toString(): string };
  readonly size: Size;
}

/**
 * - held: the caller has the lease.
 * - withheld: the lease waits for its rivals, so no work has run under it.
 * - lost-working: the store has lost it, and work is known to run under it.
 * - lost-idle: the store has lost it, and its holder may be working, or may have forgotten it.
 * - unlisted: no new lease has to wait for it.
 */
type State = "held" | "withheld" | "lost-working" | "lost-idle" | "unlisted";

/**
 * Orders the requests about a lease, and the new leases that have it as a rival. A response proves nothing to a new lease
 * that came after the request was sent, because the loss may lie between the two.
 */
export type Doubt = number;

/** A lease's place in the Holdings. Only this file changes it. */
export class Entry<L> {
  state: State = "unlisted";
  older?: Entry<L>;
  newer?: Entry<L>;
  /** How many new leases have had it as a rival. Read it before a request is sent, and pass it to confirm. */
  doubt: Doubt = 0;
  /** How many of those leases came before a request that found it in the store. */
  confirmed: Doubt = 0;

  constructor(readonly lease: L, readonly granted: Granted) {}

  get isLost(): boolean {
    return this.state === "lost-working" || this.state === "lost-idle";
  }

  /**
   * Records that a renewal or a look-up has found the lease in the store. It reports whether the request was too old for
   * some new lease, so that the store should be asked again at once.
   */
  confirm(doubt: Doubt): boolean {
    this.confirmed = Math.max(this.confirmed, doubt);
    return this.confirmed < this.doubt;
  }
}

/** A lease that left no room for a new one. */
export interface Rival<L> {
  readonly entry: Entry<L>;
  readonly doubt: Doubt;
}

/** The store's response that it no longer has a lease. */
export interface Loss {
  /** Somebody has released it by force. */
  readonly forced: boolean;
  /** The client runs work under it. */
  readonly working: boolean;
  readonly ttlMs: number;
}

interface KeyEntries<L> {
  newest: Entry<L> | undefined;
  /** The sum of their weights. */
  weight: number;
  /** How many of them are exclusive. */
  exclusive: number;
}

const NO_RIVALS: readonly never[] = [];

/** Lists the leases under which work of one client may be running. L is the client's type for a lease. */
export class Holdings<L> {
  readonly #byKey = new Map<string, KeyEntries<L>>();

  /**
   * Lists a new lease. If it does not fit, this returns its rivals, newest first, and the caller must not get the lease
   * before a Wait says so.
   */
  add(entry: Entry<L>): readonly Rival<L>[] {
    const { key, size } = entry.granted;
    let all = this.#byKey.get(key);
    if (!all) {
      all = { newest: undefined, weight: 0, exclusive: 0 };
      this.#byKey.set(key, all);
    }

    const fits = all.exclusive === 0 && all.weight + size.weight <= size.capacity;
    const rivals = fits ? NO_RIVALS : doubtOthers(all, entry.granted);
    entry.state = rivals.length > 0 ? "withheld" : "held";

    entry.older = all.newest;
    if (all.newest) all.newest.newer = entry;
    all.newest = entry;
    all.weight += size.weight;
    if (isExclusive(size)) all.exclusive++;
    return rivals;
  }

  /**
   * Records that no new lease has to wait for entry: it was released or detached, it has expired on the client's clock, or
   * the time that `lose` gave it is over. Call it before a release is sent, because the next grant can overtake the
   * response. It may be called again.
   */
  remove(entry: Entry<L>): void {
    if (entry.state === "unlisted") return;
    entry.state = "unlisted";

    const { key, size } = entry.granted;
    const all = this.#byKey.get(key)!;
    if (entry.older) entry.older.newer = entry.newer;
    if (entry.newer) entry.newer.older = entry.older;
    else all.newest = entry.older;
    entry.older = entry.newer = undefined;

    all.weight -= size.weight;
    if (isExclusive(size)) all.exclusive--;
    if (all.weight === 0) this.#byKey.delete(key);
  }

  /**
   * Records a loss, and returns how long the work has to stop: the margin that it would have had before an expiry. Call
   * `remove` after that time, or at the release if that is sooner. If this returns 0, it has removed the entry.
   */
  lose(entry: Entry<L>, { forced, working, ttlMs }: Loss): number {
    const hasNoMargin =
      entry.state === "unlisted" ||
      entry.state === "withheld" || // There is no work to stop.
      forced; // The operator wants the next holder to start.
    if (hasNoMargin) {
      this.remove(entry);
      return 0;
    }

    entry.state = working ? "lost-working" : "lost-idle";
    return Math.min(ttlMs / 10, LONGEST_MARGIN);
  }
}

/** Returns the entries of a key as the rivals of a new lease, newest first. */
function doubtOthers<L>(all: KeyEntries<L>, { claim }: Granted): Rival<L>[] {
  const ownClaim = claim.toString();
  const rivals: Rival<L>[] = [];
  for (let entry = all.newest; entry; entry = entry.older) {
    // One handle was resumed twice, or a stub server gives every caller the same one.
    if (entry.granted.claim.toString() === ownClaim) continue;

    entry.doubt++;
    rivals.push({ entry, doubt: entry.doubt });
  }
  return rivals;
}

/** The call that is to get a new lease. */
export interface Caller {
  /** How much longer it waits for the key. That is 0 for a try, and for a resume. */
  readonly waitMs: number;
  /** How long it waits for the store's word on a rival, if that is longer. */
  readonly storeWaitMs: number;
  /** How long it waits for a lost lease under which no work is known to run. */
  readonly patienceMs: number;
  /** The lease comes from a handle, so the call can't request another. */
  readonly resumes: boolean;
}

/**
 * What the client does next with a new lease. The blocker is the first rival that is neither confirmed nor stopped.
 *
 * - sleep: ask the store about the rivals in `ask`, and call `next` after forMs, or when the blocker changes.
 * - renew: renew the new lease, and call `renewed`.
 * - refuse: withdraw it, and report that the key is held.
 */
export type Step<L> =
  | { readonly do: "sleep"; readonly blocker: L; readonly ask: readonly L[]; readonly forMs: number }
  | { readonly do: "renew" }
  | { readonly do: "refuse"; readonly blocker: L };

/** The result of the new lease's renewal. It has failed if the request was rejected, or its outcome is unknown. */
export type Renewal = "confirmed" | "lost" | "failed";

/**
 * What follows that renewal.
 *
 * - deliver: give the lease to the caller.
 * - startOver: withdraw it, and request the key with a new claim.
 * - fail: throw the renewal's error, and withdraw the lease unless it was resumed.
 */
export type Ending = "deliver" | "startOver" | "fail";

/** Decides when the caller gets a new lease that has rivals. */
export class Wait<L> {
  readonly #entry: Entry<L>;
  readonly #caller: Caller;
  readonly #began: number;
  /** Without those at the front that are settled. */
  #rivals: readonly Rival<L>[];
  #askAt: number;

  constructor(entry: Entry<L>, rivals: readonly Rival<L>[], caller: Caller, now: number) {
    this.#entry = entry;
    this.#rivals = rivals;
    this.#caller = caller;
    this.#began = now;
    this.#askAt = now;
  }

  /** Returns what to do now. It may be called at any time. */
  next(now: number): Step<L> {
    const waited = now - this.#began;
    const first = this.#rivals.findIndex((rival) => !this.#isSettled(rival, waited));
    if (first < 0) return { do: "renew" }; // The new lease may be the lost one.

    if (first > 0) this.#rivals = this.#rivals.slice(first);
    const blocker = this.#rivals[0]!.entry;
    const limit = this.#limitBehind(blocker);
    if (waited >= limit) return { do: "refuse", blocker: blocker.lease };

    let ask: L[] = [];
    if (now >= this.#askAt) {
      this.#askAt = now + ASK_EVERY;
      const inDoubt = this.#rivals.filter((rival) => !this.#isSettled(rival, waited) && !rival.entry.isLost);
      ask = inDoubt.map(({ entry }) => entry.lease);
    }

    const patienceLeft = blocker.state === "lost-idle" ? this.#caller.patienceMs - waited : Infinity;
    const forMs = Math.min(this.#askAt - now, limit - waited, patienceLeft);
    return { do: "sleep", blocker: blocker.lease, ask, forMs };
  }

  /** Ends the wait. */
  renewed(result: Renewal): Ending {
    if (result === "confirmed") {
      this.#entry.state = "held";
      return "deliver";
    }
    if (this.#caller.resumes) return "fail";

    // The store may still have the claim, and would refuse a second try because of it. A once job would then be skipped.
    if (result === "failed" && this.#caller.waitMs === 0) return "fail";
    return "startOver";
  }

  #limitBehind(blocker: Entry<L>): number {
    const { waitMs, storeWaitMs } = this.#caller;
    if (waitMs === 0) return TRY_LIMIT;
    return blocker.isLost ? waitMs : Math.max(waitMs, storeWaitMs);
  }

  /** Reports whether the new lease no longer has to wait for a rival. */
  #isSettled({ entry, doubt }: Rival<L>, waited: number): boolean {
    switch (entry.state) {
      case "unlisted":
        return true;
      case "lost-working":
        return false;
      case "lost-idle":
        return waited >= this.#caller.patienceMs;
      case "held":
      case "withheld":
        return entry.confirmed >= doubt;
    }
  }
}
