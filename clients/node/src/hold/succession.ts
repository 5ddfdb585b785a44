// Hand-overs. This file does what rules/streak.ts decides.
import { Streak } from "../rules/streak.js";
import type { Stopwatch } from "../runtime/clock.js";
import { clearTimeout, setTimeout } from "../runtime/timers.js";
import type { Grant } from "../store/store.js";
import type { Turn } from "../store/turns.js";
import type { Holding } from "./holding.js";

/** A caller that can get its lease from a hand-over. It waits in the key's queue, which several clients may share. */
export class Heir {
  /** Set before its turn comes, if it has got a grant. It must then create the next lease, or release the grant. */
  inherited?: Succession;

  constructor(private readonly client: object, private readonly ttlMs: number) {}

  /** A grant has its client's label and Holdings, and its renewals have one TTL. */
  canFollow(other: Heir): boolean {
    return this.client === other.client && this.ttlMs === other.ttlMs;
  }
}

/**
 * Passes one grant from lease to lease, with its place in the client's Holdings. It keeps the first caller's turn in the
 * key's queue, so that the callers behind it send nothing meanwhile.
 */
export class Succession {
  readonly #streak: Streak;
  readonly #turn: Turn;
  readonly #first: Heir;
  readonly #timer: NodeJS.Timeout;

  /** sinceSent was started before the granted request was sent. All the leases read it. */
  constructor(
    turn: Turn, first: Heir, readonly grant: Grant, readonly sinceSent: Stopwatch, readonly holding: Holding,
  ) {
    const receivedAt = sinceSent();
    this.#streak = new Streak({ ...grant, block: grant.block ?? 1 }, receivedAt);
    this.#turn = turn;
    this.#first = first;
    this.#timer = setTimeout(() => this.end(), this.#streak.turnEndsAt - receivedAt).unref();
  }

  /** The token of the latest lease. */
  get token(): bigint {
    return this.#streak.token;
  }

  /**
   * Gives the grant to the first waiter, and reports whether it could. The latest lease must be valid, and its work over.
   * The waiter wakes in a later microtask.
   */
  handOver(): boolean {
    const next = this.#turn.queue.firstWaiting;
    const heir = next?.caller;
    if (!next || !(heir instanceof Heir)) return false;
    if (!heir.canFollow(this.#first)) return false;
    if (!this.#streak.mayHandOver(this.sinceSent())) return false;

    this.#streak.handedOver();
    heir.inherited = this;
    next.leave(); // It needs no capacity, because it sends no request.
    next.come();
    return true;
  }

  /** Allows no more hand-overs, and lets the next caller ask the store. It may be called again. */
  end(): void {
    this.#streak.end();
    clearTimeout(this.#timer);
    this.#turn.leave();
  }
}
