import type { Cancellation } from "../runtime/cancellation.js";
import { stopwatch } from "../runtime/clock.js";
import { LockHeldError, PawlError, UnavailableError, withKey } from "../errors.js";
import { List } from "../runtime/list.js";
import { GoneError, unavailable } from "../store/protocol.js";
import { watched } from "../observe/store-watch.js";
import type { Answers, Contact, Operations, Requests, Shown, Store, StoreWatch } from "../store/store.js";
import { nextTurn, sleep } from "../runtime/timers.js";
import type { Queues, Turn } from "../store/turns.js";

export const RETRY_FOR = 5000; // Errors are retried this long even if the wait is shorter, to survive a server restart.
export const LOOK_TIMEOUT = 12_000; // The server gives its store ten seconds.
const WITHDRAW_FIRST_FOR = 1000; // Slow withdrawals delay the releases of a closing client by at most this.
const MEASURED = ["acquire", "renew", "release"];
const NO_TURN = "the earlier requests of this process got no response in time";

/** The lease of a `run`, which releases it even if the client is closed. */
export interface Run {
  readonly key: string;
  /** Resolves when the lease has been released or detached. */
  ended(): Promise<void>;
}

/** Sends the requests of one client to its store. */
export class Server implements Contact {
  readonly private: boolean;
  readonly isChildProcess: boolean;
  /** True once a shared server has accepted a connection, or any other store has itself responded. */
  reached = false;
  warnedOfOutage = false;
  /** For each acquire in progress, the function that cancels it. */
  readonly waits = new List<() => Promise<unknown>>();
  /** For each lease, the function that ends it. */
  readonly onClose = new List<() => Promise<unknown>>();
  readonly leases = new List<{ key: string; tryRenew(): Promise<unknown>; hurry(): void }>();
  readonly runs = new List<Run>();
  /** Identifies the store: clients of the same server have the same value. */
  readonly store: unknown;
  /** The store's name for messages, without its password. */
  readonly storeName: string;
  readonly queues: Queues;
  /** Set by close. It resolves when the waits have ended, and the leases without a run are released. */
  closing?: Promise<void>;
  /**
   * Settles when close has withdrawn the waiters, or has stopped waiting for that. Its releases wait for this, because a
   * release could wake one of those waiters, and get it a grant after its withdrawal.
   */
  withdrawing?: Promise<unknown>;
  #place?: Store;
  #disconnected?: Promise<void>;

  constructor(place: Store, readonly retryMs?: number, readonly watch?: StoreWatch) {
    this.#place = place;
    this.queues = place.queues;
    this.store = place.store;
    this.storeName = place.storeName;
    this.private = place.private;
    this.isChildProcess = place.isChildProcess ?? false;
  }

  /** Ends all waits and leases. It disconnects and resolves when the last run has released its lock. */
  close(): Promise<void> {
    if (this.#disconnected) return this.#disconnected;

    // Set both promises first. #endAll aborts the leases' signals before it returns, and their listeners may close the
    // client again. That call must wait for this one, or it would disconnect from the store before the releases are sent.
    let settle!: (closed: Promise<void>) => void;
    this.closing = new Promise((resolve) => (settle = resolve));
    this.#disconnected = this.closing.then(() => this.#disconnect());
    settle(this.#endAll());
    return this.#disconnected;
  }

  async #endAll(): Promise<void> {
    const withdrawals = Promise.allSettled(this.waits.values().map((end) => end()));
    if (this.waits.values().length > 0) this.withdrawing = Promise.race([withdrawals, sleep(WITHDRAW_FIRST_FOR, { ref: false })]);
    await Promise.allSettled([withdrawals, ...this.onClose.values().map((end) => end())]);
  }

  async #disconnect(): Promise<void> {
    await Promise.all(this.runs.values().map((run) => run.ended()));
    const place = this.#place;
    this.#place = undefined;
    await place?.close();
  }

  renewNow(keys: Set<string>): void {
    for (const lease of this.leases.values()) if (keys.has(lease.key)) lease.hurry();
  }

  async holders(key: string): Promise<Shown[]> {
    return (await retry(() => this.post("lock", key, undefined, LOOK_TIMEOUT))).holders;
  }

  async askRelease(key: string, request: Requests["ask"]): Promise<void> {
    await retry(() => this.post("ask", key, request, LOOK_TIMEOUT));
  }

  /**
   * Reports whether the holder still had the key. It sends one request, because a retry could hit the next holder, if
   * another library stores one value for all.
   */
  async forceRelease(key: string, request: Requests["force"]): Promise<boolean> {
    try {
      await this.post("force", key, request, LOOK_TIMEOUT);
      return true;
    } catch (error) {
      if (error instanceof GoneError) return false;
      throw error;
    }
  }

  /** Sends one request. After an UnavailableError its outcome is unknown, and it is safe to retry. */
  post<Op extends keyof Requests>(op: Op, key: string, request: Requests[Op], timeoutMs: number, signal?: Cancellation): Promise<Answers[Op]> {
    const send = (): Promise<Answers[Op]> => {
      const operations: Operations | undefined = this.#place;
      const answer = operations?.[op](request, { key, timeoutMs, signal, contact: this }) ?? Promise.reject(closedError(op, key));
      return this.watch && MEASURED.includes(op) ? watched(this.watch, op, answer, () => signal?.aborted === true) : answer;
    };
    // An acquire has already waited for its turn in Claim, and renewals have no concurrency limit.
    if (op === "acquire" || op === "renew") return send();
    const queue = op === "release" ? this.queues.releases : op === "withdraw" ? this.queues.withdrawals : this.queues.looks;
    return this.inTurn(queue.join(), op, key, timeoutMs, send);
  }

  /** Waits for turn, calls send, and leaves the queue. It gives up if no request ahead gets a response for timeoutMs. */
  async inTurn<T>(turn: Turn, op: string, key: string, timeoutMs: number, send: () => Promise<T>, signal?: Cancellation): Promise<T> {
    const { queue } = turn;
    try {
      // A burst of calls can block the event loop for longer than timeoutMs, before the requests ahead are even sent.
      if (!turn.came) {
        await nextTurn();
        signal?.throwIfAborted();
      }
      for (let seen = -1; !turn.came; await turn.wait(timeoutMs, signal)) {
        const place = this.#place;
        if (!place) throw closedError(op, key);
        if (seen === queue.answers) throw unavailable(`${op} ${JSON.stringify(key)} at ${place.name}: ${NO_TURN}. ${place.advice}`, false);
        seen = queue.answers;
      }
      const answer = await send();
      queue.answers++;
      return answer;
    } catch (error) {
      // A waiter that is still queued can fail with its signal's reason, which may be another lock's LockHeldError.
      const isRefusal = error instanceof LockHeldError || error instanceof GoneError;
      if (turn.came && isRefusal) queue.answers++;
      throw withKey(error, key);
    } finally {
      turn.leave();
    }
  }
}

/** Retries an idempotent request for RETRY_FOR, as long as it fails with UnavailableError. */
export async function retry<T>(request: () => Promise<T>): Promise<T> {
  for (const elapsed = stopwatch(); ; await sleep(200)) {
    try {
      return await request();
    } catch (error) {
      if (!(error instanceof UnavailableError) || elapsed() >= RETRY_FOR) throw error;
    }
  }
}

export function closedError(op: string, key: string): PawlError {
  return withKey(new PawlError(`${op} ${JSON.stringify(key)}: the client is closed`), key);
}
