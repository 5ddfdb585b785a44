import { LockHeldError, OverrunError, type PawlError, UnavailableError, withHolder, withKey } from "../errors.js";
import { type LeaseOptions, RenewedLease } from "../hold/lease.js";
import type { Succession } from "../hold/succession.js";
import { closedError } from "../requests/server.js";
import { Attempts, IMMEDIATELY, type Retry } from "../rules/attempts.js";
import { usable } from "../rules/term.js";
import { onAbort } from "../runtime/abort.js";
import { Cancellation } from "../runtime/cancellation.js";
import { newId } from "../runtime/claim-id.js";
import { clamp, jitter, stopwatch } from "../runtime/clock.js";
import { sleep } from "../runtime/timers.js";
import { Outage } from "../store/outage.js";
import { BlockedError, GoneError, OverdueError, responseOf } from "../store/protocol.js";
import type { ClaimFields, Grant } from "../store/store.js";
import type { Turn } from "../store/turns.js";
import { KeyPlace } from "./key-place.js";
import { OutageWarning } from "./outage-warning.js";
import type { Session } from "./spec.js";
import { accept, WithheldGrant } from "./withheld.js";

// Until a private server has reached its store, a request gets this long, so that the server can diagnose a failure.
const FIRST_TIMEOUT = 8000;
// How long a request waits in the server once the limit on long polls is reached. With 0, the claim would lose its place in
// the store's queue.
const SHORT_WAIT = 50;

type Granted = RenewedLease | WithheldGrant;

/** How a claim waits. */
export interface Waiting {
  readonly waitMs: number;
  /** An outage is retried for at least this long, even by a claim that does not wait for the lock. */
  readonly outageWaitMs?: number;
  /**
   * This process limits its concurrent try-lock requests (those that don't wait in the server). An urgent claim's
   * requests go ahead of others that are queued for that limit.
   *
   * A multi-key lock sets it for all keys but its first. In a burst, the request for a second key would otherwise queue
   * behind every other caller's first request, so all callers would hold some of their keys, and none could finish.
   */
  readonly urgent?: boolean;
  /** The claim sends a single request, and its caller decides what follows an error. */
  readonly isProbe?: boolean;
  /** The lease may come from a hand-over, and end in one. */
  readonly handover?: boolean;
  /** Called when a grant is withheld. */
  readonly onRivals?: () => void;
  /** The tick of a once job, in Unix milliseconds. */
  readonly dueAt?: number;
}

/**
 * Sends the requests of one acquire, as Attempts decides. They share an id, so a retry gets the same grant or place in the
 * queue.
 */
export class Claim {
  #id = newId();
  readonly #longPollMs: number;
  readonly #timeoutMs: number;
  readonly #now = stopwatch();
  readonly #attempts: Attempts;
  #warning?: OutageWarning;
  /** A try has none, because it skips the key's queue. */
  #place?: KeyPlace;

  constructor(
    private readonly session: Session,
    private readonly fields: ClaimFields,
    private readonly leaseOptions: LeaseOptions,
    private readonly waiting: Waiting,
  ) {
    // A request waits up to #longPollMs for the lock in the server, and times out #timeoutMs later. Both scale with the TTL,
    // so that if a response is lost, the retry arrives before the claim expires in the store.
    this.#longPollMs = clamp(fields.ttl_ms / 3, 1000, 20_000);
    this.#timeoutMs = clamp(fields.ttl_ms / 3, 2000, 5000);

    this.#attempts = new Attempts({
      waitMs: waiting.waitMs,
      outageWaitMs: waiting.outageWaitMs ?? 0,
      ttlMs: fields.ttl_ms,
      once: fields.every_ms !== undefined,
      private: session.server.private,
      retryMs: session.server.retryMs,
    });
  }

  /** Waits for the lease. It rejects if any of the signals aborts, or the client is closed. */
  async acquire(signals: readonly AbortSignal[]): Promise<RenewedLease> {
    const { keeper } = this.session;
    for (const signal of signals) signal.throwIfAborted();
    if (keeper.closing) throw closedError("acquire", this.fields.key);

    const ended = new Cancellation();
    const lease = this.#acquireOrWithdraw(signals.length > 0, ended);

    const abort = (): void => ended.abort(signals.find(({ aborted }) => aborted)?.reason);
    const close = (): Promise<unknown> => {
      ended.abort(closedError("acquire", this.fields.key));
      return lease;
    };
    const undos = signals.map((signal) => onAbort(signal, abort));
    undos.push(keeper.waits.add(close));

    try {
      return await lease;
    } catch (error) {
      throw withKey(error, this.fields.key);
    } finally {
      for (const undo of undos) undo();
    }
  }

  async #acquireOrWithdraw(hasSignal: boolean, signal: Cancellation): Promise<RenewedLease> {
    const { waitMs, handover = false } = this.waiting;
    if (waitMs > 0) this.#place = new KeyPlace(this.session.server, this.fields, { waitMs, hasSignal, handover });
    const place = this.#place;

    try {
      // If the wait expires in the local queue, try once anyway: only the store knows whether the key is held.
      if (place?.mustWait) await place.wait((turn, limitMs) => this.#awaitTurn(turn, signal, limitMs));
      if (place?.inherited) return this.#inherit(place.inherited, signal);

      const outage = place?.outage ?? new Outage();
      for (;;) {
        const granted = await this.#retryUntilGranted(outage, signal);
        if (!(granted instanceof WithheldGrant)) return granted;

        this.waiting.onRivals?.();
        const lease = await this.#outwaitRivals(granted, signal);
        if (lease) return lease;
      }
    } catch (error) {
      // Only an abort makes an heir fail. Nothing is awaited between this line and the end of a claim that is still queued.
      if (place?.inherited) await this.#renounce(place.inherited);

      // A request that was aborted, or got no response, may have left the claim in the store.
      const { hasSent } = this.#attempts;
      const outcomeUnknown = signal.aborted || error instanceof UnavailableError;
      if (hasSent && outcomeUnknown) void this.#withdrawLater();
      // After an abort, the process may be about to exit, so also withdraw before returning.
      if (hasSent && signal.aborted) this.#noteWithdrawal(await this.#withdraw(1000));

      signal.throwIfAborted();
      // Don't throw a LockHeldError, which the caller would take as proof that the job has run.
      if (error instanceof BlockedError) throw new UnavailableError(error.message);
      if (error instanceof OverdueError) throw this.#explainOverdue(error);
      throw error;
    } finally {
      place?.leave();
    }
  }

  /** Returns the next lease of a streak. It takes its giver's place in the Holdings, so it has no rivals. */
  #inherit(succession: Succession, signal: Cancellation): RenewedLease {
    signal.throwIfAborted(); // A close that has begun would not end the lease.

    const { grant, sinceSent, holding } = succession;
    return new RenewedLease(this.session, this.fields.key, grant, sinceSent, this.leaseOptions, holding, succession);
  }

  /** Releases a grant that was handed over while the claim was being aborted. */
  async #renounce(succession: Succession): Promise<void> {
    succession.end();
    succession.holding.remove();
    await this.#releaseUnused(succession.grant);
  }

  /** Returns undefined if the claim must start over. It gives back a grant that the caller does not get. */
  async #outwaitRivals(withheld: WithheldGrant, signal: Cancellation): Promise<RenewedLease | undefined> {
    const leftMs = Math.max(this.#attempts.endsAt - this.#now(), 0);
    let lease: RenewedLease | undefined;
    try {
      lease = await withheld.outwaitRivals(leftMs, signal);
      return lease;
    } finally {
      if (!lease && !signal.aborted) await this.#giveBack(withheld.grant); // After an abort, the claim is withdrawn.
    }
  }

  /** Releases a grant under which no work has run, and takes a new id. */
  async #giveBack(grant: Grant): Promise<void> {
    const mayRemain = !(await this.#releaseUnused(grant));
    if (mayRemain) void this.#withdrawLater();
    this.#id = newId(); // If the release is delayed in the network, it must not release the lock that the next attempt gets.
  }

  /** Returns the error of a skip behind a run that has outlasted its period. */
  #explainOverdue({ holder, ageMs }: OverdueError): PawlError {
    const what = `acquire ${JSON.stringify(this.fields.key)}`;
    const who = holder?.label || "another client";
    const { maxHoldMs } = this.leaseOptions;
    if (ageMs < maxHoldMs && maxHoldMs < Infinity) { // The caller allows runs to take that long.
      const message = `${what}: held by ${who}. The job has already started, and may still be running`;
      return withHolder(new LockHeldError(message), holder);
    }

    const run = `the run that ${who} started ${Math.round(ageMs / 1000)} s ago`;
    const why = `${run} has not finished, and its period is over, so this run is skipped`;
    const advice = "Stop that run if it hangs. If runs may take that long, set maxHoldMs above the longest one";
    return withHolder(new OverrunError(`${what}: ${why}. ${advice}`), holder);
  }

  /**
   * Waits in one of this process's queues, and returns true when this claim may send. If it is still queued when its wait
   * is over, or has lasted limitMs, it leaves the queue and returns false.
   */
  async #awaitTurn(turn: Turn, signal: Cancellation, limitMs = Infinity): Promise<boolean> {
    while (!turn.came) {
      const left = Math.min(this.#attempts.endsAt, limitMs) - this.#now();
      if (left <= 0) break;
      await turn.wait(left, signal);
    }

    if (!turn.came) turn.leave();
    return turn.came;
  }

  async #retryUntilGranted(outage: Outage, signal: Cancellation): Promise<Granted> {
    // Reuse the failures of earlier waiters. Otherwise each queued waiter would retry a wrong address for five seconds, one
    // after another.
    if (outage.isOngoing) {
      const { reached } = this.session.server.contact;
      const isAddressWrong = this.#attempts.isAddressWrong(this.#now(), reached, outage.failures());
      if (isAddressWrong) throw new UnavailableError(outage.message);
    }

    for (;;) {
      this.#attempts.beginning(this.#now());
      try {
        const granted = await this.#attemptInTurn(signal);
        this.#noteAnswer(outage);
        return granted;
      } catch (error) {
        signal.throwIfAborted(); // Its reason may be another lock's error, which must not be mistaken for the store's response.
        if (this.waiting.isProbe) throw error;

        const retry = this.#follow(error as Error, outage);
        if (!retry) throw error;
        if (retry === IMMEDIATELY) continue;

        const pauseMs = Math.min(jitter(retry.backoffMs), retry.limitMs);
        await sleep(pauseMs, { signal });
      }
    }
  }

  /** Records the error of an attempt, and returns the retry that follows it, if any. */
  #follow(error: Error, outage: Outage): Retry | undefined {
    const { beganAt, lastWaitMs } = this.#attempts;
    const { reached } = this.session.server.contact;
    if (error instanceof UnavailableError) outage.noteFailure(error.message, () => this.#now() - beganAt, reached);
    if (error instanceof LockHeldError) {
      this.#noteAnswer(outage);
      this.#attempts.giveBack(this.session.server.contact.pausedMs(this.#now()));
    }

    const now = this.#now();
    const retry = this.#attempts.after(responseOf(error), now, reached, outage.failures());
    if (error instanceof UnavailableError) {
      this.#warning ??= new OutageWarning(this.session.server, this.fields.key);
      this.#warning.noteFailure(beganAt, lastWaitMs, now);
      if (!retry) this.#warning.noteGivingUp(error);
      else if (retry.isOutage) this.#warning.noteWait(error);
    }
    return retry;
  }

  /** The store has responded, so any outage is over. */
  #noteAnswer(outage: Outage): void {
    outage.end();
    this.#warning = undefined;
    this.session.server.outageLog.noteAnswer(this.fields.key);
  }

  /**
   * Sends one request, within this process's limits on concurrent requests. Each limit works like a semaphore, and a Turn is
   * one permit. The claim holds the permit for one request, not for its whole wait, so that waiters for a contended key
   * can't starve other keys.
   */
  async #attemptInTurn(signal: Cancellation): Promise<Granted> {
    const { server } = this.session;
    const { longWaits, shortWaits, tries } = server.queues;
    const { reached } = server.contact;
    const mayWaitMs = this.#attempts.mayWait(reached);
    const isFirstContact = server.private && !reached;
    const timeoutMs = isFirstContact ? FIRST_TIMEOUT : this.#timeoutMs;

    let turn: Turn | undefined;
    try {
      if (mayWaitMs > 0 && !longWaits.full) {
        turn = longWaits.join();
        const pollMs = Math.ceil(Math.min(mayWaitMs, this.#longPollMs));
        return await this.#attempt(pollMs, timeoutMs, signal);
      }

      // Once the limit on long polls is reached, a claim polls with SHORT_WAIT. Its first request skips this queue and is
      // sent below with a wait of 0, so that acquiring a free key is not delayed by the waiters for contended keys.
      if (mayWaitMs > 0 && this.#attempts.hasSent) {
        turn = shortWaits.join();
        const turnCame = await this.#awaitTurn(turn, signal);
        if (turnCame) return await this.#attempt(SHORT_WAIT, timeoutMs, signal);
      }
    } finally {
      turn?.leave();
    }

    const send = (): Promise<Granted> => this.#attempt(0, timeoutMs, signal);
    const tryTurn = tries.join(1, this.waiting.urgent);
    return await server.inTurn(tryTurn, "acquire", this.fields.key, timeoutMs, send, signal);
  }

  /** Sends one request, and returns the grant if it arrives in time. */
  async #attempt(wait: number, timeoutMs: number, signal: Cancellation): Promise<Granted> {
    const { key } = this.fields;
    const sinceSent = stopwatch(); // Started only now, so that time in a local queue does not shorten the lease.
    const now = this.#now();
    const late_ms = this.#attempts.lateness(now, this.#sinceDue());
    const wantsBlock = this.#place?.wantsBlock ?? false;
    this.#attempts.sending(now, wait);

    try {
      const body = { id: this.#id, wait_ms: wait, late_ms, wantsBlock, ...this.fields };
      const grant = await this.session.server.post("acquire", key, body, wait + timeoutMs, signal);
      signal.throwIfAborted();
      if (wantsBlock && grant.block === undefined) this.session.server.contact.forgoBlocks();

      // Accept the grant only if more than a third of its time is left, so that it can still be renewed.
      const acceptUntil = grant.waited_ms + (usable(grant.left_ms) * 2) / 3;
      const place = wantsBlock ? this.#place : undefined;
      if (sinceSent() < acceptUntil) return accept(this.session, key, grant, sinceSent, this.leaseOptions, place);

      await this.#releaseUnused(grant);
    } catch (error) {
      // A GoneError means that the claim has already ended in the store, which counts as a late grant too.
      if (!(error instanceof GoneError)) throw error;
    }

    // If the release is delayed in the network, it must not release the lock that the next attempt gets.
    this.#id = newId();
    throw new UnavailableError(`acquire ${JSON.stringify(key)}: the grant arrived too late. Use a longer ttlMs`);
  }

  /** Reads the application's Date, because the tick comes from there too, also under a test's fake timers. */
  #sinceDue(): number {
    const { dueAt } = this.waiting;
    if (dueAt === undefined) return 0;
    return clamp(Date.now() - dueAt, 0, this.fields.every_ms ?? 0);
  }

  /** Returns the error of the request, if any. */
  #withdraw(timeoutMs: number, id = this.#id): Promise<unknown> {
    const body = { ...this.fields, id };
    return this.session.server.post("withdraw", body.key, body, timeoutMs).then(() => undefined, (error: unknown) => error);
  }

  /** Counts a failed withdrawal as a failed acquire. A caller that aborts its wait meets an outage only here. */
  #noteWithdrawal(error: unknown): void {
    if (!(error instanceof UnavailableError) || this.session.keeper.closing) return;

    const warning = new OutageWarning(this.session.server, this.fields.key);
    warning.noteFailure(this.#now(), 0, this.#now());
    warning.noteGivingUp(error);
  }

  /**
   * Withdraws the claim after a second, and again once its last request has expired. A proxy can hide the client's
   * disconnect from the server. The server then keeps running the abandoned request, and may queue or grant the claim after
   * the first withdrawal.
   */
  async #withdrawLater(): Promise<void> {
    const id = this.#id; // The claim may go on with another.
    for (const pause of [1000, this.#longPollMs + this.#timeoutMs]) {
      await sleep(pause, { ref: false });
      await this.#withdraw(this.#timeoutMs, id);
    }
  }

  /** Sends one release, which leaves a once job due, and reports whether the claim is gone. */
  #releaseUnused({ handle }: Grant): Promise<boolean> {
    const body = { handle, retry: true };
    const released = this.session.server.post("release", this.fields.key, body, this.#timeoutMs);
    return released.then(() => true, (error) => error instanceof GoneError);
  }
}
