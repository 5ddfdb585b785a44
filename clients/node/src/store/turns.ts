// Local queues that limit this process's concurrent requests, because each request uses a socket. A queue only delays
// requests: the store alone decides who holds a lock.
import { readFileSync } from "node:fs";

import type { Cancellation } from "../runtime/cancellation.js";
import { List, type Remove } from "../runtime/list.js";
import { clearTimeout, setTimeout } from "../runtime/timers.js";
import { Outage } from "./outage.js";

// Bun 1.3 sends at most 256 concurrent requests, so with more waiters than that, renewals would queue behind them.
const MOST = process.versions.bun ? 16 : 256;

/** How many requests of one kind may be in flight. */
export const AT_ONCE = Math.min(Math.ceil(fileLimit() / 16), MOST);

/** The same limit for a store whose requests need no socket of their own. */
export const AT_ONCE_WITHOUT_SOCKETS = 256;

const LONGEST_TIMER = 2 ** 31 - 1;

/**
 * A key has a queue for each kind of waiter, or the timed ones would time out behind the others. A hopeful waiter is timed,
 * but first waits for a hand-over.
 */
const KINDS = ["untimed", "hopeful", "timed"] as const;
type Kind = (typeof KINDS)[number];

function fileLimit(): number {
  try {
    return Number(/^Max open files +(\d+)/m.exec(readFileSync("/proc/self/limits", "utf8"))?.[1] ?? Infinity);
  } catch {
    return 256; // the macOS default
  }
}

/**
 * The queues that all clients of one server share. Automatic renewals bypass them, because otherwise a few that hang would
 * block all the others.
 */
export class Queues {
  readonly longWaits: Queue;
  readonly shortWaits: Queue;
  readonly tries: Queue;
  readonly releases: Queue;
  readonly withdrawals: Queue;
  readonly lookups: Queue;
  readonly manualRenewals: Queue;
  readonly #keys = new Map<string, Queue>();

  constructor(private readonly atOnce = AT_ONCE) {
    this.longWaits = new Queue(4 * atOnce);
    this.shortWaits = new Queue(Math.min(atOnce, 16));
    this.tries = new Queue(atOnce);
    this.releases = new Queue(atOnce);
    this.withdrawals = new Queue(atOnce);
    this.lookups = new Queue(atOnce);
    this.manualRenewals = new Queue(atOnce);
  }

  /**
   * Queues a waiter for a lock that fits `shares` times into its key. Exclusive waiters send their requests one at a time,
   * and shared waiters concurrently. Timed waiters also send concurrently, or each would join the store's queue too late.
   */
  joinKey(key: string, shares: number, kind: Kind): Turn {
    const name = `${kind} ${key}`;
    let queue = this.#keys.get(name);
    if (!queue) {
      queue = new Queue(this.atOnce, () => this.#keys.delete(name), this.#outageOf(key, kind));
      this.#keys.set(name, queue);
    }

    if (kind !== "timed") return queue.join(Math.max(Math.floor(this.atOnce / shares), 1));
    return queue.join(1, false, (asking) => asking <= shares || this.#isFairShare(queue, asking));
  }

  /** Returns what the key's queues of the other kinds share. */
  #outageOf(key: string, own: Kind): Outage | undefined {
    for (const kind of KINDS) {
      const queue = kind === own ? undefined : this.#keys.get(`${kind} ${key}`);
      if (queue) return queue.outage;
    }
    return undefined;
  }

  /**
   * Reports whether the limit on long polls would hold if every key admitted up to `asking` waiters.
   *
   * A waiter that gets no long poll is absent from the server most of the time. When it is first in the store's queue, the
   * key stays idle. With many contended keys, more requests would thus serve fewer waiters.
   */
  #isFairShare(own: Queue, asking: number): boolean {
    if (this.#keys.size > this.longWaits.capacity) return false;
    let needed = 0;
    for (const queue of this.#keys.values()) needed += queue === own ? asking : Math.min(queue.length, asking);
    return needed <= this.longWaits.capacity;
  }
}

/** A weighted FIFO semaphore. A turn "comes" when the turns admitted before it leave enough capacity for its weight. */
export class Queue {
  /** The waiting turns, urgent and normal. The lists are created on first use, because an uncontended key never needs them. */
  #waiting?: [List<Turn>, List<Turn>];
  #length = 0;
  #used = 0;
  #admitted = 0;
  #answers = 0;

  /** `outage` is what the waiters in a key's queue have seen of the store. All queues of the key share it. */
  constructor(readonly capacity: number, private readonly onEmpty?: () => void, readonly outage = new Outage()) {}

  /** In a request queue: how many requests have got a response. */
  get answers(): number {
    return this.#answers;
  }

  noteAnswer(): void {
    this.#answers++;
  }

  get full(): boolean {
    return this.#used === this.capacity;
  }

  /** In a key's queue, which has no urgent turns: the next to come. */
  get firstWaiting(): Turn | undefined {
    return this.#waiting?.[1].first;
  }

  /** How many turns are admitted or waiting. */
  get length(): number {
    return this.#length;
  }

  /**
   * Joins the queue. An urgent turn goes ahead of all normal ones that wait. Call leave on the result, whether or not the
   * turn has come. If `allows` is given, the turn comes only if it returns true for the resulting number of admitted turns.
   * It must return true for 1.
   */
  join(weight = 1, urgent = false, allows?: (turns: number) => boolean): Turn {
    const turn = new Turn(this, weight, allows);
    if (this.#length > this.#admitted || !this.#admit(turn)) {
      this.#waiting ??= [new List(), new List()];
      turn.enqueue(this.#waiting[urgent ? 0 : 1]);
    }
    this.#length++;
    return turn;
  }

  remove(turn: Turn): void {
    this.#length--;
    turn.dequeue();
    if (turn.came) {
      this.#used -= turn.weight;
      this.#admitted--;
    }
    for (const waiting of this.#waiting ?? []) {
      for (let head = waiting.first; head; head = waiting.first) {
        if (!this.#admit(head)) return;
        head.dequeue();
      }
    }
    if (this.#used === 0) this.onEmpty?.();
  }

  #admit(turn: Turn): boolean {
    if (this.#used + turn.weight > this.capacity) return false;
    if (turn.allows && !turn.allows(this.#admitted + 1)) return false;
    this.#used += turn.weight;
    this.#admitted++;
    turn.come();
    return true;
  }
}

/** A place in a queue. */
export class Turn {
  came = false;
  /** Who waits, if the turn ahead needs to know. */
  caller?: object;
  #dequeue?: Remove;
  #left = false;
  #wake?: () => void;

  constructor(readonly queue: Queue, readonly weight: number, readonly allows?: (turns: number) => boolean) {}

  enqueue(waiting: List<Turn>): void {
    this.#dequeue = waiting.add(this);
  }

  /** Takes the turn out of its queue's list, if it has had to wait. */
  dequeue(): void {
    this.#dequeue?.();
  }

  come(): void {
    this.came = true;
    this.#wake?.();
  }

  /** Returns when the turn has come, or after timeoutMs at most. It rejects if signal is aborted. */
  async wait(timeoutMs: number, signal?: Cancellation): Promise<void> {
    signal?.throwIfAborted();
    if (this.came) return;
    await new Promise<void>((resolve) => {
      const wake = (this.#wake = () => {
        clearTimeout(timer);
        stopListening?.();
        resolve();
      });
      const timer = setTimeout(wake, Math.min(timeoutMs, LONGEST_TIMER));
      const stopListening = signal?.onAbort(wake);
    });
    signal?.throwIfAborted();
  }

  /** Leaves the queue. Calling it twice is safe. */
  leave(): void {
    if (!this.#left) this.queue.remove(this);
    this.#left = true;
  }
}
