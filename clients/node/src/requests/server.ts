import { LockHeldError, PawlError, UnavailableError, withKey } from "../errors.js";
import { watched } from "../observe/store-watch.js";
import { RETRY_FOR } from "../rules/attempts.js";
import type { Cancellation } from "../runtime/cancellation.js";
import { stopwatch } from "../runtime/clock.js";
import { nextTurn, sleep } from "../runtime/timers.js";
import { Contact, type StoreWatch } from "../store/contact.js";
import { GoneError, unavailable } from "../store/protocol.js";
import type { Answers, Operations, Requests, StoredHolder, Store, Traits } from "../store/store.js";
import type { Queue, Queues, Turn } from "../store/turns.js";
import { OutageLog } from "./outage-log.js";

export const LOOKUP_TIMEOUT = 12_000; // The server gives its store ten seconds.
const MEASURED = ["acquire", "renew", "release"];
const NO_TURN = "the earlier requests of this process got no response in time";

/** Sends the requests of one client to its store, within the limits of this process. */
export class Server {
  readonly private: boolean;
  readonly isChildProcess: boolean;
  readonly traits: Traits;
  readonly contact: Contact;
  /** Identifies the store: clients of the same server have the same value. */
  readonly storeIdentity: unknown;
  readonly outageLog: OutageLog;
  readonly queues: Queues;
  #store?: Store; // undefined once the client has disconnected

  /** renewNow is called with the keys whose locks the store may have lost. */
  constructor(store: Store, renewNow: (keys: Set<string>) => void, readonly retryMs?: number, watch?: StoreWatch) {
    this.#store = store;
    this.queues = store.queues;
    this.traits = store.traits;
    this.storeIdentity = store.identity;
    this.outageLog = new OutageLog(store.storeName);
    this.private = store.private;
    this.isChildProcess = store.isChildProcess ?? false;
    this.contact = new Contact(renewNow, watch);
  }

  /** Closes the store. All later requests fail. */
  disconnect(): Promise<void> | void {
    const store = this.#store;
    this.#store = undefined;
    return store?.close();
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
  post<Op extends keyof Requests>(
    op: Op, key: string, request: Requests[Op], timeoutMs: number, signal?: Cancellation,
  ): Promise<Answers[Op]> {
    // An acquire has already waited for its turn in Claim, and renewals have no concurrency limit.
    if (op === "acquire" || op === "renew") return this.#send(op, key, request, timeoutMs, signal);

    const turn = this.#queueOf(op).join();
    return this.inTurn(turn, op, key, timeoutMs, () => this.#send(op, key, request, timeoutMs, signal));
  }

  #send<Op extends keyof Requests>(
    op: Op, key: string, request: Requests[Op], timeoutMs: number, signal?: Cancellation,
  ): Promise<Answers[Op]> {
    const { contact } = this;
    const operations: Operations | undefined = this.#store;
    const sent = operations?.[op](request, { key, timeoutMs, signal, contact });
    const answer = sent ?? Promise.reject(closedError(op, key));

    if (!contact.watch || !MEASURED.includes(op)) return answer;
    return watched(contact.watch, op, answer, () => signal?.aborted === true);
  }

  #queueOf(op: keyof Requests): Queue {
    if (op === "release") return this.queues.releases;
    if (op === "withdraw") return this.queues.withdrawals;
    return this.queues.lookups;
  }

  /** Waits for turn, calls send, and leaves the queue. It gives up if no request ahead gets a response for timeoutMs. */
  async inTurn<T>(
    turn: Turn, op: string, key: string, timeoutMs: number, send: () => Promise<T>, signal?: Cancellation,
  ): Promise<T> {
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
