import { onAbort } from "../runtime/abort.js";
import { Cancellation } from "../runtime/cancellation.js";
import { newId } from "../runtime/claim-id.js";
import { clamp, jitter, stopwatch } from "../runtime/clock.js";
import { LockHeldError, OverrunError, type PawlError, UnavailableError, withHolder, withKey } from "../errors.js";
import { RenewedLease, type Terms, usable } from "../hold/lease.js";
import { OutageWarning } from "./outage.js";
import { defaultPause } from "../store/pause.js";
import { BlockedError, GoneError, OverdueError } from "../store/protocol.js";
import { Rotation } from "./rotation.js";
import { closedError, RETRY_FOR, type Server } from "../requests/server.js";
import type { ClaimFields, Grant } from "../store/store.js";
import { sleep } from "../runtime/timers.js";
import type { Outage, Queue, Turn } from "../store/turns.js";

const FIRST_TIMEOUT = 8000;
const DENIAL_PAUSE = 250;
export const LONGEST_PAUSE = 135_000; // A scheduled job or a resume has no second chance, so it waits this long for a pause of Redis.
// How long a request waits in the server once the limit on long polls is reached. With 0, the claim would lose its place in
// the store's queue.
const SHORT_WAIT = 50;

/** One call of acquire. Its requests share an id, so a retry gets the same grant or place in the queue. */
export class Claim {
  #id = newId();
  readonly #longPollMs: number;
  readonly #timeoutMs: number;
  readonly #now = stopwatch();
  #hasSent = false;
  #lastWaitMs = 0; // how long the last request was allowed to wait in the server
  #firstSentAt?: number;
  #waitedForHolder = false;
  #retries = true;

  /**
   * This process limits its concurrent try-lock requests (those that don't wait in the server). With urgent, this claim's
   * requests go ahead of others that are queued for that limit.
   *
   * A multi-key lock sets urgent for all keys but its first. In a burst, the request for a second key would otherwise queue
   * behind every other caller's first request, so all callers would hold some of their keys, and none could finish.
   *
   * An outage is retried for at least outageWaitMs, even by a claim that does not wait for the lock.
   */
  constructor(
    private readonly server: Server,
    private readonly fields: ClaimFields,
    private readonly terms: Terms,
    private readonly urgent = false,
    private readonly outageWaitMs = 0,
  ) {
    // A request waits up to #longPollMs for the lock in the server, and times out #timeoutMs later. Both scale with the TTL,
    // so that if a response is lost, the retry arrives before the claim expires in the store.
    this.#longPollMs = clamp(fields.ttl_ms / 3, 1000, 20_000);
    this.#timeoutMs = clamp(fields.ttl_ms / 3, 2000, 5000);
  }

  /** Sends a single request that does not wait. The caller decides what follows an error. */
  probe(signals: AbortSignal[]): Promise<RenewedLease> {
    this.#retries = false;
    return this.acquire(0, signals);
  }

  /** Waits for the lease. It rejects if any of the signals aborts, or the client is closed. */
  async acquire(waitMs: number, signals: AbortSignal[]): Promise<RenewedLease> {
    for (const signal of signals) signal.throwIfAborted();
    if (this.server.closing) throw closedError("acquire", this.fields.key);

    const ended = new Cancellation();
    const abort = (): void => ended.abort(signals.find(({ aborted }) => aborted)?.reason);
    // Timed waiters have their own local queue. Any signal counts, because it may be AbortSignal.timeout.
    const timed = waitMs < Infinity || signals.length > 0;
    const lease = this.#acquireOrWithdraw(waitMs, timed, ended);

    const close = (): Promise<unknown> => {
      ended.abort(closedError("acquire", this.fields.key));
      return lease;
    };
    const undos = signals.map((signal) => onAbort(signal, abort));
    undos.push(this.server.waits.add(close));
    try {
      return await lease;
    } catch (error) {
      throw withKey(error, this.fields.key);
    } finally {
      for (const undo of undos) undo();
    }
  }

  async #acquireOrWithdraw(waitMs: number, timed: boolean, signal: Cancellation): Promise<RenewedLease> {
    const { key, slots = 1, shared } = this.fields;
    const mostHolders = shared ? Infinity : slots;
    const turn = waitMs > 0 ? this.server.queues.joinKey(key, mostHolders, timed) : undefined; // A try-lock skips the local queue.

    try {
      // If the wait expires in the local queue, try once anyway: only the store knows whether the key is held.
      if (turn && !turn.came) await this.#awaitTurn(turn, waitMs, signal);
      return await this.#retryUntilGranted(waitMs, turn?.queue.known ?? {}, signal);
    } catch (error) {
      // A request that was aborted, or got no response, may have left the claim in the store.
      const outcomeUnknown = signal.aborted || error instanceof UnavailableError;
      if (this.#hasSent && outcomeUnknown) void this.#withdrawLater();
      // After an abort, the process may be about to exit, so also withdraw before returning.
      if (this.#hasSent && signal.aborted) await this.#withdraw(1000);

      signal.throwIfAborted();
      // Don't throw a LockHeldError, which the caller would take as proof that the job has run.
      if (error instanceof BlockedError) throw new UnavailableError(error.message);
      if (error instanceof OverdueError) throw this.#explainOverdue(error);
      throw error;
    } finally {
      turn?.leave();
    }
  }

  /** Returns the error of a skip behind a run that has outlasted its period. */
  #explainOverdue({ holder, ageMs }: OverdueError): PawlError {
    const what = `acquire ${JSON.stringify(this.fields.key)}`;
    const who = holder?.label || "another client";
    const { maxHoldMs } = this.terms;
    if (ageMs < maxHoldMs && maxHoldMs < Infinity) { // The caller allows runs to take that long.
      return withHolder(new LockHeldError(`${what}: held by ${who}. The job has already started, and may still be running`), holder);
    }

    const why = `the run that ${who} started ${Math.round(ageMs / 1000)} s ago has not finished, and its period is over, so this run is skipped`;
    const advice = "Stop that run if it hangs. If runs may take that long, set maxHoldMs above the longest one";
    return withHolder(new OverrunError(`${what}: ${why}. ${advice}`), holder);
  }

  /**
   * Waits in one of this process's queues, and returns true when this claim may send. If it is still queued untilMs after
   * the acquire began, it leaves the queue and returns false.
   */
  async #awaitTurn(turn: Turn, untilMs: number, signal: Cancellation): Promise<boolean> {
    while (!turn.came) {
      const left = untilMs - this.#now();
      if (left <= 0) break;
      await turn.wait(left, signal);
    }

    if (!turn.came) turn.leave();
    return turn.came;
  }

  /**
   * Retries until the claim is granted or the wait is over. `known` is the outage state that the key's local waiters share.
   */
  async #retryUntilGranted(waitMs: number, known: Queue["known"], signal: Cancellation): Promise<RenewedLease> {
    // Reuse the failures of earlier waiters. Otherwise each queued waiter would retry a wrong address for five seconds, one
    // after another.
    if (known.outage && this.#isAddressWrong(waitMs, known.outage)) throw new UnavailableError(known.outage.message);

    let warning = new OutageWarning(this.server);
    const rotation = new Rotation(this.server, this.fields.ttl_ms);
    let failuresInARow = 0;
    for (;;) {
      const began = this.#now();
      try {
        const lease = await this.#attemptInTurn(began, waitMs, signal);
        known.outage = undefined;
        return lease;
      } catch (error) {
        signal.throwIfAborted(); // Its reason may be another lock's error, which must not be mistaken for the store's response.
        if (!this.#retries) throw error;

        if (error instanceof LockHeldError) {
          // The store has responded, so any outage is over.
          failuresInARow = 0;
          known.outage = undefined;
          warning = new OutageWarning(this.server);
          rotation.notePermission();
          if (!(error instanceof BlockedError)) this.#waitedForHolder = true;

          if (began < waitMs) continue; // Keep trying until a request that began after the wait ended is rejected.
        }

        // A permission error may be temporary, if the store's password is being rotated.
        const now = this.#now();
        if (now < waitMs && rotation.mayExplain(error, began, this.#lastWaitMs, now)) {
          await sleep(Math.min(DENIAL_PAUSE, waitMs - now), { signal });
          continue;
        }
        if (!(error instanceof UnavailableError)) throw error; // This includes the LockHeldError of the last request.

        known.outage ??= { message: "", failures: 0, lasted: () => this.#now() - began };
        const { outage } = known;
        outage.message = error.message;
        outage.failures++;
        outage.reached ||= this.server.reached;

        // An outage is retried until both the wait and the time for retries are over.
        const { retryMs } = this.server;
        const isPause = defaultPause(error) !== undefined; // The store has already waited for a short one.
        const patience = isPause && this.fields.every_ms ? LONGEST_PAUSE : 0;
        const waitLeft = Math.max(waitMs, this.outageWaitMs, patience) - this.#now();
        const retryTimeLeft = (retryMs ?? (isPause ? 0 : RETRY_FOR)) - this.#outageLength(outage);
        const left = Math.max(waitLeft, retryTimeLeft, 0);
        // Unless retryMs is set, retry at least once, even if the first request alone took all that time.
        const owesRetry = retryMs === undefined && outage.failures <= 1 && !isPause;
        if (left === 0 && !owesRetry) throw error;
        if (this.#isAddressWrong(waitMs, outage)) throw error;

        if (left > 0) warning.noteFailure(error, began, this.#lastWaitMs, this.#now());
        failuresInARow++;
        const backoff = jitter(Math.min(failuresInARow * 100, 1000));
        await sleep(Math.min(backoff, left), { signal });
      }
    }
  }

  /** Reports whether to stop retrying because the address has never responded, and is probably wrong. */
  #isAddressWrong(waitMs: number, outage: Outage): boolean {
    if (this.server.reached) return false;
    if (outage.reached) return false; // The address has responded to another waiter's client.
    if (!this.server.private && waitMs !== Infinity) return false; // On a shared server, retry until the wait limit is reached.
    if (outage.failures <= 1) return false; // One slow request proves nothing.

    return this.#outageLength(outage) >= Math.max(this.server.retryMs ?? 0, RETRY_FOR);
  }

  /** Returns how long the outage has lasted during this acquire. */
  #outageLength(outage: Outage): number {
    // If earlier time counted, a new acquire would fail immediately with the previous waiter's error. Two callers that
    // acquire again after each failure, such as election candidates, would then pass that error back and forth in a busy loop.
    return Math.min(outage.lasted(), this.#now());
  }

  /**
   * Sends one request, within this process's limits on concurrent requests. Each limit works like a semaphore, and a Turn is
   * one permit. The claim holds the permit for one request, not for its whole wait, so that waiters for a contended key
   * can't starve other keys.
   */
  async #attemptInTurn(began: number, waitMs: number, signal: Cancellation): Promise<RenewedLease> {
    const { longWaits, shortWaits, tries } = this.server.queues;

    const storeUnreached = this.server.private && !this.server.reached;
    // A private server retries store errors for as long as a request may wait. Until it has reached its store, don't wait,
    // so that a wrong store address fails quickly.
    const waits = !storeUnreached && began < waitMs;
    // The longer timeout gives the server time to diagnose that failure.
    const timeoutMs = storeUnreached ? FIRST_TIMEOUT : this.#timeoutMs;

    let turn: Turn | undefined;
    try {
      if (waits && !longWaits.full) {
        turn = longWaits.join();
        const wait = Math.ceil(Math.min(waitMs - began, this.#longPollMs));
        return await this.#attempt(wait, timeoutMs, signal);
      }

      // Once the limit on long polls is reached, a claim polls with SHORT_WAIT. Its first request skips this queue and is
      // sent below with a wait of 0, so that acquiring a free key is not delayed by the waiters for contended keys.
      if (waits && this.#hasSent) {
        turn = shortWaits.join();
        const turnCame = await this.#awaitTurn(turn, waitMs, signal);
        if (turnCame) return await this.#attempt(SHORT_WAIT, timeoutMs, signal);
      }
    } finally {
      turn?.leave();
    }

    const send = (): Promise<RenewedLease> => this.#attempt(0, timeoutMs, signal);
    return await this.server.inTurn(tries.join(1, this.urgent), "acquire", this.fields.key, timeoutMs, send, signal);
  }

  /** Sends one request, and returns the lease if the grant arrives in time. */
  async #attempt(wait: number, timeoutMs: number, signal: Cancellation): Promise<RenewedLease> {
    const { key } = this.fields;
    const sinceSent = stopwatch(); // Started only now, so that time in a local queue does not shorten the lease.
    const late_ms = this.#lateness();
    this.#firstSentAt ??= this.#now();
    this.#hasSent = true;
    this.#lastWaitMs = wait;

    try {
      const body = { id: this.#id, wait_ms: wait, late_ms, ...this.fields };
      const grant = await this.server.post("acquire", key, body, wait + timeoutMs, signal);
      signal.throwIfAborted();

      // Accept the grant only if more than a third of its time is left, so that it can still be renewed.
      const acceptUntil = grant.waited_ms + (usable(grant.left_ms) * 2) / 3;
      if (sinceSent() < acceptUntil) return new RenewedLease(this.server, key, grant, sinceSent, this.terms);
      await this.#releaseLateGrant(grant);
    } catch (error) {
      // A GoneError means that the claim has already ended in the store, which counts as a late grant too.
      if (!(error instanceof GoneError)) throw error;
    }

    // If the release is delayed in the network, it must not release the lock that the next attempt gets.
    this.#id = newId();
    throw new UnavailableError(`acquire ${JSON.stringify(key)}: the grant arrived too late. Use a longer ttlMs`);
  }

  /** Returns how long a once job has waited for the store. After a wait for a holder, its period counts from the grant. */
  #lateness(): number | undefined {
    if (!this.fields.every_ms || this.#waitedForHolder) return undefined;
    return this.#firstSentAt === undefined ? undefined : Math.floor(this.#now() - this.#firstSentAt);
  }

  async #withdraw(timeoutMs: number): Promise<void> {
    const body = { ...this.fields, id: this.#id };
    await this.server.post("withdraw", body.key, body, timeoutMs).catch(() => undefined);
  }

  /**
   * Withdraws the claim after a second, and again once its last request has expired. A proxy can hide the client's
   * disconnect from the server. The server then keeps running the abandoned request, and may queue or grant the claim after
   * the first withdrawal.
   */
  async #withdrawLater(): Promise<void> {
    for (const pause of [1000, this.#longPollMs + this.#timeoutMs]) {
      await sleep(pause, { ref: false });
      await this.#withdraw(this.#timeoutMs);
    }
  }

  async #releaseLateGrant({ handle }: Grant): Promise<void> {
    await this.server.post("release", this.fields.key, { handle, retry: true }, this.#timeoutMs).catch(() => undefined);
  }
}
