import type { Holding } from "../hold/holding.js";
import { Heir, Succession } from "../hold/succession.js";
import type { Server } from "../requests/server.js";
import { sizeOf } from "../rules/size.js";
import { hopeMs, wantsBlock } from "../rules/streak.js";
import type { Stopwatch } from "../runtime/clock.js";
import { timeoutsAreFake } from "../runtime/timers.js";
import type { Outage } from "../store/outage.js";
import type { ClaimFields, Grant } from "../store/store.js";
import type { Turn } from "../store/turns.js";

/** What decides in which queue a claim waits. */
export interface Waiter {
  readonly waitMs: number;
  readonly hasSignal: boolean;
  /** The lock and its options allow hand-overs. */
  readonly handover: boolean;
}

/** Waits for a turn, for at most limitMs of the claim's wait, and reports whether it came. Otherwise it leaves the queue. */
type AwaitTurn = (turn: Turn, limitMs: number) => Promise<boolean>;

/** A claim's place among this process's waiters for its key. There it gets its turn to ask the store, or a hand-over. */
export class KeyPlace {
  readonly #server: Server;
  readonly #key: string;
  readonly #waitMs: number;
  #turn: Turn;
  /** Set while the claim can get a hand-over, or begin a streak. */
  #heir?: Heir;
  #wasQueued = false;
  /** A Succession has taken the turn over. */
  #isPassedOn = false;

  /** Joins the queue. Call leave afterwards. */
  constructor(server: Server, fields: ClaimFields, { waitMs, hasSignal, handover }: Waiter) {
    this.#server = server;
    this.#key = fields.key;
    this.#waitMs = waitMs;

    const mayInherit =
      handover &&
      server.contact.hasBlocks &&
      !hasSignal && // It may be AbortSignal.timeout, whose limit is unknown, so the claim has no time to lose.
      !timeoutsAreFake(); // A fake timer might never end a streak's turn.
    if (mayInherit) this.#heir = new Heir(server, fields.ttl_ms);

    const isTimed = waitMs < Infinity || hasSignal;
    const timedKind = mayInherit ? "hopeful" : "timed";
    const { weight, capacity } = sizeOf(fields);
    this.#turn = server.queues.joinKey(fields.key, capacity / weight, isTimed ? timedKind : "untimed");
    this.#turn.caller = this.#heir;
  }

  get mustWait(): boolean {
    return !this.#turn.came;
  }

  /** What the key's waiters have seen of the store. */
  get outage(): Outage {
    return this.#turn.queue.outage;
  }

  /** The grant that a hand-over has given to the claim. */
  get inherited(): Succession | undefined {
    return this.#heir?.inherited;
  }

  /** Whether the claim's next request asks for a block of tokens. */
  get wantsBlock(): boolean {
    if (!this.#heir || !this.#server.contact.hasBlocks) return false;
    return wantsBlock(this.#wasQueued, this.#turn.queue.length - 1);
  }

  /** Returns when the claim has a hand-over or its turn, or its wait is over. */
  async wait(awaitTurn: AwaitTurn): Promise<void> {
    this.#wasQueued = true;
    if (this.#heir) {
      const came = await awaitTurn(this.#turn, hopeMs(this.#waitMs, this.#turn.queue.length));
      if (came) return;

      this.#heir = undefined;
      this.#turn = this.#server.queues.joinKey(this.#key, 1, "timed");
    }
    await awaitTurn(this.#turn, Infinity);
  }

  /** Begins a streak with a grant that has a block. */
  beginStreak(grant: Grant, sinceSent: Stopwatch, holding: Holding): Succession | undefined {
    if (!this.#heir || grant.block === undefined) return undefined;

    this.#isPassedOn = true;
    return new Succession(this.#turn, this.#heir, grant, sinceSent, holding);
  }

  /** Afterwards the claim gets no hand-over. It may be called again. */
  leave(): void {
    if (!this.#isPassedOn) this.#turn.leave();
  }
}
