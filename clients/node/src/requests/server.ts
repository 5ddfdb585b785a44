import { LockHeldError, PawlError, UnavailableError, withKey } from "../errors.js";
import { watched } from "../observe/store-watch.js";
import { RETRY_FOR } from "../rules/attempts.js";
import type { Cancellation } from "../runtime/cancellation.js";
import { stopwatch } from "../runtime/clock.js";
import { List } from "../runtime/list.js";
import { nextTurn, sleep } from "../runtime/timers.js";
import { Contact, type StoreWatch } from "../store/contact.js";
import { GoneError, unavailable } from "../store/protocol.js";
import type { Answers, Operations, Requests, StoredHolder, Store, Traits } from "../store/store.js";
import type { Queue, Queues, Turn } from "../store/turns.js";

export const LOOKUP_TIMEOUT = 12_000; // The server gives its store ten seconds.
const WITHDRAW_FIRST_FOR = 1000; // Slow withdrawals delay the releases of a closing client by at most this.
const MEASURED = ["acquire", "renew", "release"];
const NO_TURN = "the earlier requests of this process got no response in time";

/** The lease of a `run`, which releases it even if the client is closed. */
export interface Run {
  readonly key: string;
  /** Resolves when the lease has been released or detached. */
  ended(): Promise<void>;
}

/** Sends the requests of one client to its store, and keeps the waits and leases that closing the client must end. */
export class Server {
  readonly private: boolean;
  readonly isChildProcess: boolean;
  readonly traits: Traits;
  readonly contact: Contact;
  /** For each acquire in progress, the function that cancels it. */
  readonly waits = new List<() => Promise<unknown>>();
  /** For each lease, the function that ends it. */
  readonly onClose = new List<() => Promise<unknown>>();
  readonly leases = new List<{ key: string; tryRenew(): Promise<unknown>; hurry(): void }>();
  readonly runs = new List<Run>();
  /** Identifies the store: clients of the same server have the same value. */
  readonly storeIdentity: unknown;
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
  #store?: Store; // undefined once the client has disconnected
  #disconnected?: Promise<void>;

  constructor(store: Store, readonly retryMs?: number, watch?: StoreWatch) {
    this.#store = store;
    this.queues = store.queues;
    this.traits = store.traits;
    this.storeIdentity = store.identity;
    this.storeName = store.storeName;
    this.private = store.private;
    this.isChildProcess = store.isChildProcess ?? false;
    this.contact = new Contact((keys) => this.#renewNow(keys), watch);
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
    const store = this.#store;
    this.#store = undefined;
    await store?.close();
  }

  #renewNow(keys: Set<string>): void {
    for (const lease of this.leases.values()) if (keys.has(lease.key)) lease.hurry();
  }

  async holders(key: string): Promise<StoredHolder[]> {
    return (await retry(() => this.post("lock", key, undefined, LOOKUP_TIMEOUT))).holders;
  }

  async askRelease(key: string, request: Requests["ask"]): Promise<void> {
    await retry(() => this.post("ask", key, request, LOOKUP_TIMEOUT));
  }

  /**
   * Reports whether the holder still had the key. It sends one request, because a retry could hit the next holder, if
   * another library stores one value for all.
   */
  async forceRelease(key: string, request: Requests["force"]): Promise<boolean> {
    try {
      await this.post("force", key, request, LOOKUP_TIMEOUT);
      return true;
    } catch (error) {
      if (error instanceof GoneError) return false;
      throw error;
    }
  }

  /** Sends one request. After an UnavailableError its outcome is unknown, and it is safe to retry. */
  post<Op extends keyof Requests>(op: Op, key: string, request: Requests[Op], timeoutMs: number, signal?: Cancellation): Promise<Answers[Op]> {
    // An acquire has already waited for its turn in Claim, and renewals have no concurrency limit.
    if (op === "acquire" || op === "renew") return this.#send(op, key, request, timeoutMs, signal);
    return this.inTurn(this.#queueOf(op).join(), op, key, timeoutMs, () => this.#send(op, key, request, timeoutMs, signal));
  }

  #send<Op extends keyof Requests>(op: Op, key: string, request: Requests[Op], timeoutMs: number, signal?: Cancellation): Promise<Answers[Op]> {
    const { contact } = this;
    const operations: Operations | undefined = this.#store;
    const answer = operations?.[op](request, { key, timeoutMs, signal, contact }) ?? Promise.reject(closedError(op, key));
    if (!contact.watch || !MEASURED.includes(op)) return answer;
    return watched(contact.watch, op, answer, () => signal?.aborted === true);
  }

  #queueOf(op: keyof Requests): Queue {
    if (op === "release") return this.queues.releases;
    if (op === "withdraw") return this.queues.withdrawals;
    return this.queues.lookups;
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

      let answersSeen: number | undefined;
      while (!turn.came) {
        const store = this.#store;
        if (!store) throw closedError(op, key);
        const isStuck = queue.answers === answersSeen;
        if (isStuck) throw unavailable(`${op} ${JSON.stringify(key)} at ${store.name}: ${NO_TURN}. ${store.advice}`, false);

        answersSeen = queue.answers;
        await turn.wait(timeoutMs, signal);
      }

      const answer = await send();
      queue.noteAnswer();
      return answer;
    } catch (error) {
      // A waiter that is still queued can fail with its signal's reason, which may be another lock's LockHeldError.
      const isRefusal = error instanceof LockHeldError || error instanceof GoneError;
      if (turn.came && isRefusal) queue.noteAnswer();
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
