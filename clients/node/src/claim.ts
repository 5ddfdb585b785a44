import { randomUUID } from "node:crypto";

import { onAbort } from "./abort.js";
import { Cancellation } from "./cancellation.js";
import { clamp, jitter, stopwatch } from "./clock.js";
import { LockHeldError, UnavailableError } from "./errors.js";
import { RenewedLease, type Terms, usable } from "./lease.js";
import { OutageWarning } from "./outage.js";
import { GoneError } from "./protocol.js";
import { Rotation } from "./rotation.js";
import { closedError, RETRY_FOR, type Server } from "./server.js";
import type { ClaimFields, Grant } from "./store.js";
import { sleep } from "./timers.js";
import type { Outage, Queue, Turn } from "./turns.js";

const FIRST_TIMEOUT = 8000;
const DENIAL_PAUSE = 250;
// How long a request waits in the server once the limit on long polls is reached. With 0, the claim would lose its place in
// the store's queue.
const SHORT_WAIT = 50;

let mockedIds = 0;

/** Returns a claim's id. Under a test's automatic mock of crypto, randomUUID returns nothing. */
function newId(): string {
  const uuid = randomUUID() as string | undefined;
  return uuid ?? [process.pid, Date.now(), Math.random() * 2 ** 32, ++mockedIds].map((n) => (n >>> 0).toString(16).padStart(8, "0")).join("");
}

/** One call of acquire. Its requests share an id, so a retry gets the same grant or place in the queue. */
export class Claim {
  #id = newId();
  readonly #poll: number;
  readonly #timeout: number;
  readonly #now = stopwatch();
  #sent = false;
  #lastWait = 0; // how long the last request was allowed to wait in the server

  /**
   * urgent lets this claim's non-waiting requests go ahead of others in this process. A multi-key lock sets it for all keys
   * but the first. In a burst, those keys would otherwise queue behind every other caller's first key, so all callers would
   * hold some of their keys, and none could finish.
   */
  constructor(
    private readonly server: Server,
    private readonly fields: ClaimFields,
    private readonly terms: Terms,
    private readonly urgent = false,
  ) {
    // A request times out after #poll + #timeout. Both scale with the TTL, so that after a lost response the retry arrives
    // while the store still has the claim.
    this.#poll = clamp(fields.ttl_ms / 3, 1000, 20_000);
    this.#timeout = clamp(fields.ttl_ms / 3, 2000, 5000);
  }

  /** Waits for the lease. It rejects if any of the signals aborts, or the client is closed. */
  async acquire(waitMs: number, signals: AbortSignal[]): Promise<RenewedLease> {
    for (const signal of signals) signal.throwIfAborted();
    if (this.server.closing) throw closedError("acquire", this.fields.key);
    const ended = new Cancellation();
    const abort = (): void => ended.abort(signals.find(({ aborted }) => aborted)?.reason);
    const timed = waitMs < Infinity || signals.length > 0; // A signal may be a timeout.
    const lease = this.#acquire(waitMs, timed, ended);
    const close = (): Promise<unknown> => {
      ended.abort(closedError("acquire", this.fields.key));
      return lease;
    };
    const undos = signals.map((signal) => onAbort(signal, abort));
    undos.push(this.server.waits.add(close));
    try {
      return await lease;
    } finally {
      for (const undo of undos) undo();
    }
  }

  async #acquire(waitMs: number, timed: boolean, signal: Cancellation): Promise<RenewedLease> {
    const { key, slots = 1, shared } = this.fields;
    const turn = waitMs > 0 ? this.server.queues.joinKey(key, shared ? Infinity : slots, timed) : undefined;
    try {
      // If the wait expires in the local queue, try once anyway: only the store knows whether the key is held.
      if (turn && !turn.came) await this.#awaitTurn(turn, waitMs, signal);
      return await this.#repeat(waitMs, turn?.queue.known ?? {}, signal);
    } catch (error) {
      if (this.#sent && (signal.aborted || error instanceof UnavailableError)) void this.#withdrawLater();
      if (this.#sent && signal.aborted) await this.#withdraw(1000);
      signal.throwIfAborted();
      throw error;
    } finally {
      turn?.leave();
    }
  }

  /** Waits in a local queue. If this acquire has lasted untilMs before its turn comes, it leaves the queue and returns false. */
  async #awaitTurn(turn: Turn, untilMs: number, signal: Cancellation): Promise<boolean> {
    for (let left; !turn.came && (left = untilMs - this.#now()) > 0; ) await turn.wait(left, signal);
    if (!turn.came) turn.leave();
    return turn.came;
  }

  /**
   * Retries until the claim is granted or the wait is over. A key's waiters share the state of an outage in known, because
   * otherwise each would retry for five seconds in turn before it fails.
   */
  async #repeat(waitMs: number, known: Queue["known"], signal: Cancellation): Promise<RenewedLease> {
    if (known.outage && this.#wrongAddress(waitMs, known.outage)) throw new UnavailableError(known.outage.message);
    let warning = new OutageWarning(this.server);
    const rotation = new Rotation(this.server, this.fields.ttl_ms);
    for (let failures = 0; ; ) {
      const began = this.#now();
      try {
        const lease = await this.#attemptInTurn(began, waitMs, signal);
        known.outage = undefined;
        return lease;
      } catch (error) {
        if (error instanceof LockHeldError) {
          [failures, known.outage] = [0, undefined];
          warning = new OutageWarning(this.server);
          rotation.notePermission();
          if (began < waitMs) continue;
        }
        const now = this.#now();
        if (now < waitMs && rotation.mayExplain(error, began, this.#lastWait, now)) {
          await sleep(Math.min(DENIAL_PAUSE, waitMs - now), { signal });
          continue;
        }
        if (!(error instanceof UnavailableError) || signal.aborted) throw error;
        const outage = (known.outage ??= { message: "", failures: 0, lasted: () => this.#now() - began });
        outage.message = error.message;
        outage.failures++;
        outage.reached ||= this.server.reached;
        const { retryMs } = this.server;
        const left = Math.max(waitMs - this.#now(), (retryMs ?? RETRY_FOR) - this.#endured(outage), 0);
        // Without retryMs, retry at least once, even if the first request used up the time.
        if ((left === 0 && (outage.failures > 1 || retryMs !== undefined)) || this.#wrongAddress(waitMs, outage)) throw error;
        if (left > 0) warning.noteFailure(error, began, this.#lastWait, this.#now());
        await sleep(Math.min(jitter(Math.min(++failures * 100, 1000)), left), { signal });
      }
    }
  }

  /** Reports whether to stop retrying because the address has never responded, and is probably wrong. */
  #wrongAddress(waitMs: number, outage: Outage): boolean {
    if (this.server.reached || outage.reached || !(this.server.private || waitMs === Infinity)) return false;
    return outage.failures > 1 && this.#endured(outage) >= Math.max(this.server.retryMs ?? 0, RETRY_FOR);
  }

  /**
   * Returns how long the outage has lasted since this acquire began. If earlier time counted, a new waiter would fail
   * immediately. Two election candidates, which queue again after each failure, would then pass one error back and forth in
   * a busy loop.
   */
  #endured(outage: Outage): number {
    return Math.min(outage.lasted(), this.#now());
  }

  /**
   * Sends one request, within the limits on concurrent requests. A turn is a slot in such a limit. It is held for one
   * request only, so waiters for a busy key can't block other keys.
   */
  async #attemptInTurn(began: number, waitMs: number, signal: Cancellation): Promise<RenewedLease> {
    const { longWaits, shortWaits, tries } = this.server.queues;
    // A server retries store errors until the request's wait is over. Until a private server's store has responded, requests
    // therefore don't wait, and FIRST_TIMEOUT leaves the server time to diagnose a failure.
    const unproven = this.server.private && !this.server.reached;
    const [waits, timeoutMs] = unproven ? [false, FIRST_TIMEOUT] : [began < waitMs, this.#timeout];
    let turn: Turn | undefined;
    try {
      if (waits && !longWaits.full) {
        turn = longWaits.join();
        return await this.#attempt(Math.ceil(Math.min(waitMs - began, this.#poll)), timeoutMs, signal);
      }
      // If the limit on long polls is reached, the claim's first request does not wait, so that a free key does not queue
      // behind the busy ones. Later requests wait briefly.
      if (waits && this.#sent) {
        turn = shortWaits.join();
        if (await this.#awaitTurn(turn, waitMs, signal)) return await this.#attempt(SHORT_WAIT, timeoutMs, signal);
      }
    } finally {
      turn?.leave();
    }
    const send = (): Promise<RenewedLease> => this.#attempt(0, timeoutMs, signal);
    return await this.server.inTurn(tries.join(1, this.urgent), "acquire", this.fields.key, timeoutMs, send, signal);
  }

  async #attempt(wait: number, timeoutMs: number, signal: Cancellation): Promise<RenewedLease> {
    const { key } = this.fields;
    const sinceSent = stopwatch(); // Started only now, so that time in a local queue does not shorten the lease.
    this.#sent = true;
    this.#lastWait = wait;
    try {
      const body = { id: this.#id, wait_ms: wait, ...this.fields };
      const grant = await this.server.post("acquire", key, body, wait + timeoutMs, signal);
      signal.throwIfAborted();
      const renewable = sinceSent() < grant.waited_ms + (usable(grant.left_ms) * 2) / 3;
      if (renewable) return new RenewedLease(this.server, key, grant, sinceSent, this.terms);
      await this.#giveBack(grant);
    } catch (error) {
      if (!(error instanceof GoneError)) throw error;
    }
    this.#id = newId();
    throw new UnavailableError(`acquire ${JSON.stringify(key)}: the grant arrived too late. Use a longer ttlMs`);
  }

  async #withdraw(timeoutMs: number): Promise<void> {
    const body = { ...this.fields, id: this.#id };
    await this.server.post("withdraw", body.key, body, timeoutMs).catch(() => undefined);
  }

  /**
   * Withdraws the claim twice, the second time after the last request's wait is over. A proxy can hide our disconnect from
   * the server, which may then still queue or grant the claim.
   */
  async #withdrawLater(): Promise<void> {
    for (const pause of [1000, this.#poll + this.#timeout]) {
      await sleep(pause, { ref: false });
      await this.#withdraw(this.#timeout);
    }
  }

  /**
   * Releases a grant that arrived too late. The caller must then use a new id, because this release may be delayed, and end
   * a later grant.
   */
  async #giveBack({ handle }: Grant): Promise<void> {
    await this.server.post("release", this.fields.key, { handle, retry: true }, this.#timeout).catch(() => undefined);
  }
}
