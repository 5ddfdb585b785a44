import { LockLostError, UnavailableError, withKey } from "../errors.js";
import type { Reporter } from "../observe/reporter.js";
import { LOOKUP_TIMEOUT, type Server } from "../requests/server.js";
import { parseHandle } from "../rules/handle.js";
import { abortOverridden, lazySignal, override, type SignalName, signalOf } from "../runtime/abort.js";
import { Cancellation } from "../runtime/cancellation.js";
import { clamp, jitter, stopwatch, type Stopwatch } from "../runtime/clock.js";
import type { Remove } from "../runtime/list.js";
import { clearTimeout, nextTurn, setTimeout, sleep } from "../runtime/timers.js";
import { Guard } from "../sql/fence.js";
import { GoneError, mayHaveArrived } from "../store/protocol.js";
import type { Answers, Grant, Handle, Requests } from "../store/store.js";
import type { Dialect, Holder, Lease, Notice, Transaction } from "../types.js";
import type { ResumeLock } from "./resume-lock.js";

const TICK = 500; // Timers stop during system suspend, so a lease checks the clock at least this often.
const RELEASE_FOR = 15_000;
const RELEASE_TIMEOUT = 5000;
const LOST_RELEASE_TIMEOUT = 1000;
const RESEND_ON_CLOSE_FOR = 500;
const RESEND_ON_CLOSE_PAUSE = 50;
const RENEW_TIMEOUT = 60_000;

/**
 * Returns the time until the lease counts as lost. That is a little less than leftMs, so that the work can stop before the
 * lock expires in the store.
 */
export function usable(leftMs: number): number {
  return leftMs - Math.min(leftMs / 10, 1000);
}

/** What is fixed for one lease. */
export interface Terms {
  readonly maxHoldMs: number;
  readonly autoRenew: boolean;
  readonly shared: boolean;
  readonly label: string;
  /** A resumed lease has one. */
  readonly resumeLock?: ResumeLock;
  readonly once?: boolean;
  /** A `run` will release the lease, so closing the client must not. */
  readonly inRun?: boolean;
  /**
   * Until countRun is called, a release leaves a once job due. A multi sets this, because it may fail, or its client may be
   * closed, before it has its other locks.
   */
  readonly provisional?: boolean;
}

const LAZY_SIGNAL = lazySignal("signal");
const LAZY_NOTICE_SIGNAL = lazySignal("noticeSignal");

/** A granted lock: its deadline, its renewals and its release. */
export class RenewedLease implements Lease {
  readonly token: bigint;
  declare readonly signal: AbortSignal;
  declare readonly noticeSignal: AbortSignal;
  notice?: Notice;
  readonly #server: Server;
  readonly #handle: Handle;
  /** Sets the pace of renewals: how long the grant was valid for, or less if the store asks for that. */
  readonly #usableMs: number;
  readonly #terms: Terms;
  readonly #renewalCancellation = new Cancellation();
  readonly #registrations: Remove[];
  readonly #leaveRuns?: Remove;

  // The deadlines, which are readings of #now.
  readonly #now: Stopwatch;
  readonly #maxHoldEnd: number;
  #expiry: number;
  #renewalDue: number;
  #timer?: NodeJS.Timeout;
  #renewalFailure?: string; // the error of the last renewal, if it failed

  // The loss.
  #lossError?: LockLostError;
  #lossReason = "";
  #lossListeners?: (() => void)[];

  // The release.
  #released?: Promise<void>; // set when the release begins, or the lease is detached
  #releasedError?: LockLostError;
  #releasedByClose = false;
  #retryAllowed = false;
  #provisional: boolean;

  // These are created on first use, because most leases never need them.
  #lazyNoticeController?: AbortController;
  #lazyLossController?: AbortController;
  #lazyEnded?: Promise<void>;
  #resolveEnded?: (released?: Promise<void>) => void;

  #reporter?: Reporter;
  #acquiredAt = 0;

  /**
   * sinceSent is the clock for all of this lease's deadlines. It must have been started before sending the acquire request
   * that was granted.
   */
  constructor(server: Server, readonly key: string, grant: Grant, sinceSent: Stopwatch, terms: Terms) {
    this.token = grant.token;
    this.#server = server;
    this.#handle = grant.handle;
    this.#usableMs = Math.min(usable(grant.left_ms), 3 * (grant.renew_within_ms ?? Infinity));
    this.#now = sinceSent;
    this.#terms = terms;
    this.#provisional = terms.provisional ?? false;

    this.#maxHoldEnd = grant.waited_ms + terms.maxHoldMs;
    this.#expiry = grant.waited_ms + usable(grant.left_ms);
    this.#renewalDue = grant.waited_ms + this.#usableMs / 3;

    Object.defineProperty(this, "signal", LAZY_SIGNAL);
    Object.defineProperty(this, "noticeSignal", LAZY_NOTICE_SIGNAL);
    this.#registrations = [server.onClose.add(this.#onClientClose), server.leases.add(this)];
    if (terms.inRun) this.#leaveRuns = server.runs.add(this);
    this.#renewOrExpire();
  }

  readonly [signalOf] = (name: SignalName): AbortSignal =>
    (name === "signal" ? this.#lossController() : this.#noticeController()).signal;

  readonly check = (): void => {
    const error = this.endError();
    if (error) throw error;
  };

  /** Returns why work must stop, if the lease was lost or released. */
  endError(): LockLostError | undefined {
    const loss = this.lossError();
    if (loss || !this.#released) return loss;

    this.#releasedError ??= withKey(new LockLostError(`lock ${JSON.stringify(this.key)} was released: acquire it again`), this.key);
    return this.#releasedError;
  }

  /** Returns why the lock is lost, if it is. A release is no loss. */
  lossError(): LockLostError | undefined {
    return this.#detectLoss();
  }

  /** Calls listener when the lock is lost later. Unlike a listener on `signal`, this creates no AbortSignal. */
  onLoss(listener: () => void): void {
    (this.#lossListeners ??= []).push(listener);
  }

  /** Resolves when the lease has been released or detached. */
  ended(): Promise<void> {
    return this.#released ?? (this.#lazyEnded ??= new Promise((resolve) => (this.#resolveEnded = resolve)));
  }

  readonly renew = async (): Promise<void> => {
    this.check();
    await noticeClosedConnections();

    // Allow most of the lease's remaining time, because even a slow response extends the lease. Leave the rest for a retry.
    const left = this.#expiry - this.#now();
    const timeout = clamp((left * 4) / 5, this.#usableMs / 6, RENEW_TIMEOUT);
    const send = async (): Promise<void> => {
      this.check(); // The lease may have ended while this renewal was queued behind others.
      const failure = await this.tryRenew(timeout);
      if (failure) throw withKey(failure, this.key);
    };

    try {
      await this.#server.inTurn(this.#server.queues.manualRenewals.join(), "renew", this.key, timeout, send);
    } finally {
      this.check(); // If the lease was lost or released, throw that instead of the request's error.
    }
  };

  readonly allowRetry = (): void => {
    const hasCounted = this.#terms.once && this.#released && !this.#retryAllowed;
    // Closing the client can release a lease while its work still runs, which is not the holder's mistake.
    if (hasCounted && !this.#releasedByClose) {
      throw new Error(`allowRetry came after the release, so this run of ${JSON.stringify(this.key)} counts for its period: call it inside run`);
    }
    this.#retryAllowed = true;
  };

  /** Ends the provisional state, so that the release counts this run of a once job for its period. */
  countRun(): void {
    this.#provisional = false;
  }

  readonly release = async (): Promise<void> => {
    this.#detectLoss(); // Do this first, because a lease no longer expires once its release has begun.
    this.#released ??= this.#sendRelease().finally(() => this.#end());
    this.#resolveEnded?.(this.#released);
    await this.#released;
    this.#throwIfLost();
  };

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }

  readonly detach = async (): Promise<string> => {
    this.check();

    const timeout = Math.min(this.#usableMs / 3, LOOKUP_TIMEOUT);
    await this.#server.inTurn(this.#server.queues.lookups.join(), "detach", this.key, timeout, async () => {
      const failure = await this.tryRenew(timeout, true);
      this.check();
      if (failure) throw withKey(failure, this.key);
    });
    this.check(); // It may have been released or lost meanwhile.

    clearTimeout(this.#timer);
    this.#renewalCancellation.abort();
    this.#released = this.#releaseResumeLock().finally(() => this.#end());
    this.#resolveEnded?.(this.#released);
    this.#reportRelease();
    await this.#released;
    return this.#handle.toString();
  };

  readonly fence = (transaction: Transaction, dialect: Dialect, resource = this.key): Promise<void> =>
    new Guard(dialect, resource, { key: this.key, token: this.token, shared: this.#terms.shared }).run(transaction);

  /** Describes this holder, or returns undefined if the lease has ended or belongs to another store. */
  holdIn(storeIdentity: unknown): { shared: boolean; holder: Holder } | undefined {
    if (storeIdentity !== this.#server.storeIdentity) return undefined;
    if (this.#detectLoss() || this.#released) return undefined;

    const { shared, label } = this.#terms;
    return { shared, holder: { label, token: this.token, leftMs: Math.floor(this.#expiry - this.#now()) } };
  }

  /** Reports the grant and all later events. */
  observe(reporter: Reporter, waitedMs: number): void {
    this.#acquiredAt = this.#now();
    reporter.report("acquired", this, waitedMs);
    this.#reporter = reporter;
    this.#reportLoss(); // The lease may have been lost before the observer was attached.
  }

  #reportLoss(): void {
    if (this.#lossError) this.#reporter?.report("lost", this, this.#lossReason, this.#lossError);
  }

  #reportRelease(failure?: Error): void {
    if (!this.#lossError) this.#reporter?.report("released", this, this.#now() - this.#acquiredAt, failure);
  }

  #reportRenewal(sent: number, previousExpiry: number, failure?: Error): void {
    if (!this.#reporter) return;
    if (this.#lossError || this.#released) return; // No renewal is reported after the end of the lease.

    const now = this.#now();
    if (failure) this.#reporter.report("renewFailed", this, Math.max(this.#expiry - now, 0), failure);
    else this.#reporter.report("renewed", this, now - sent, Math.max(previousExpiry - now, 0));
  }

  #lossController(): AbortController {
    if (this.#lazyLossController) return this.#lazyLossController;

    this.#lazyLossController = new AbortController();
    // The expiry timer can't fire while the caller's code blocks the event loop, so the signal checks the deadline itself.
    // After a release it only looks aborted: a listener would break finished work, such as a response that is still being read.
    override(this.#lazyLossController.signal, () => this.endError());
    return this.#lazyLossController;
  }

  #noticeController(): AbortController {
    return (this.#lazyNoticeController ??= new AbortController());
  }

  #unregister(): void {
    for (const remove of this.#registrations) remove();
  }

  #end(): void {
    this.#unregister();
    this.#leaveRuns?.();
  }

  readonly #onClientClose = async (): Promise<void> => {
    if (!this.#released) {
      this.#releasedByClose = !this.#terms.inRun;
      this.#markLost("closed", `lock ${JSON.stringify(this.key)} is lost, because its client was closed`);
      if (this.#terms.inRun) return; // The work is told to stop, and keeps the lock until it does.
    }
    await this.release();
  };

  #sendRelease(): Promise<void> {
    clearTimeout(this.#timer);
    this.#renewalCancellation.abort();

    const retry = this.#retryAllowed || this.#provisional;
    const body = { handle: this.#handle, retry, resumed: this.#terms.resumeLock !== undefined };
    // Release even a lost lease. The store may have applied a renewal whose response did not arrive in time, and would
    // then keep the key locked.
    return this.#lossError ? this.#releaseLostLease(body) : this.#releaseValidLease(body);
  }

  /** Retries during an outage, and marks the lease as lost if the store shows that it was. */
  async #releaseValidLease(body: Requests["release"]): Promise<void> {
    const elapsed = stopwatch();
    // Avoid sending the release on a connection that the server has closed, where it would fail with an unknown outcome. If
    // the retry then found the lock gone, the client would assume that the first request had released it, and would not
    // report a lock that was really lost.
    await noticeClosedConnections();

    let earlierMayHaveArrived = false;
    let failure: Error | undefined;
    for (;;) {
      try {
        await this.#server.post("release", this.key, body, clamp(this.#usableMs / 3, 1000, RELEASE_TIMEOUT));
      } catch (error) {
        const stillValid = this.#now() < this.#expiry;
        const retryTimeLeft = (this.#server.retryMs ?? RELEASE_FOR) - elapsed();
        if (error instanceof UnavailableError && stillValid && retryTimeLeft > 0) {
          earlierMayHaveArrived ||= mayHaveArrived(error);
          await sleep(Math.min(jitter(400), retryTimeLeft));
          continue;
        }

        if (error instanceof GoneError) {
          // The store no longer has the claim, although the lease was valid when the release began.
          const mayBeHarmless =
            earlierMayHaveArrived || // An earlier request of this loop may have removed the claim.
            error.repeated || // The server has received this release before.
            !stillValid; // The claim may have expired during the release, when the work was already over.
          const wasForced = error.reason === "forced"; // None of those explains a forced release.
          if (wasForced || !mayBeHarmless) this.#markLost(error.reason, error.message);
        } else {
          failure = error as Error;
          this.#warnOfFailedRelease(failure);
        }
      }

      if (!failure && this.#terms.resumeLock) await this.#releaseResumeLock();
      this.#reportRelease(failure);
      return;
    }
  }

  async #releaseLostLease(body: Requests["release"]): Promise<void> {
    // #markLost has removed this lease's onClose callback. Add it again, so that closing the client waits for this release.
    this.#registrations.push(this.#server.onClose.add(this.#onClientClose));
    if (this.#server.withdrawing) await this.#server.withdrawing;

    const isGone = this.#lossReason === "closed"
      ? await this.#releaseOnClose(body)
      : await this.#server.post("release", this.key, body, LOST_RELEASE_TIMEOUT).then(() => true, (error) => error instanceof GoneError);
    if (isGone) await this.#releaseResumeLock();
  }

  /** Lets another process resume the handle. Call it only when no release is in flight. */
  async #releaseResumeLock(): Promise<void> {
    await this.#terms.resumeLock?.release();
  }

  /** Releases a lock that was still held when its client was closed, or warns that it stays locked, and returns false. */
  async #releaseOnClose(body: Requests["release"]): Promise<boolean> {
    const resendFor = Math.min(this.#server.retryMs ?? RESEND_ON_CLOSE_FOR, RESEND_ON_CLOSE_FOR);
    for (const elapsed = stopwatch(); ; await sleep(RESEND_ON_CLOSE_PAUSE)) {
      try {
        await this.#server.post("release", this.key, body, LOST_RELEASE_TIMEOUT);
        return true;
      } catch (error) {
        if (error instanceof GoneError) return true; // The store no longer has the claim, so there is nothing to release.

        // systemd sends SIGTERM to the private server too. Once that has exited, the next request starts another.
        const serverMayBeStopping = this.#server.isChildProcess && error instanceof UnavailableError;
        if (serverMayBeStopping && elapsed() < resendFor) continue;

        this.#warnOfFailedRelease(error as Error);
        return false;
      }
    }
  }

  #warnOfFailedRelease({ message }: Error): void {
    const key = JSON.stringify(this.key);
    const what = message.includes(key) ? message : `release ${key}: ${message}`; // A stopping server's error omits the key.
    process.emitWarning(`${what}. The lock will expire after its TTL`, "PawlWarning");
  }

  /** Marks the lease as lost if its deadline has passed, or else starts a renewal if one is due. */
  #renewOrExpire(): void {
    clearTimeout(this.#timer);
    if (this.#detectLoss() || this.#released) return;

    const now = this.#now();
    if (!this.#terms.autoRenew) this.#renewalDue = Infinity;
    if (now >= this.#renewalDue) {
      this.#renewalDue = now + this.#usableMs / 6; // If this renewal has no response by then, send another.
      void this.tryRenew(); // Not awaited, so that a hung request can't delay the expiry.
    }

    const nextEvent = Math.min(this.#renewalDue, this.#expiry, this.#maxHoldEnd);
    this.#timer = setTimeout(() => this.#renewOrExpire(), clamp(nextEvent - now, 1, TICK)).unref();
  }

  /** Finds out now whether the store still has the lock. */
  hurry(): void {
    if (!this.#terms.autoRenew) return void this.#renewIfGone();
    this.#renewalDue = 0;
    this.#renewOrExpire();
  }

  /** Only a renewal reports a loss, but it must not extend a lease that its holder renews by hand. */
  async #renewIfGone(): Promise<void> {
    const holders = await this.#server.holders(this.key).catch(() => undefined);
    if (!holders || this.#lossError || this.#released) return;

    const { id } = parseHandle(this.#handle.toString());
    if (!holders.some(({ holder }) => holder === id)) await this.tryRenew();
  }

  /** Renews once, and returns the error if that fails. */
  async tryRenew(timeout = Math.min(this.#usableMs, RENEW_TIMEOUT), detach = false): Promise<Error | undefined> {
    const body = { handle: this.#handle, detach };
    const sent = this.#now();
    let previousExpiry = this.#expiry;
    let failure: Error | undefined;

    try {
      const answer = await this.#sendRenewal(body, timeout);
      const usableMs = usable(answer.left_ms);
      const newExpiry = sent + usableMs; // The store may have started the TTL as soon as the request was sent.
      previousExpiry = this.#expiry; // A concurrent renewal may have extended the lease meanwhile.

      const isLost = this.#detectLoss() !== undefined; // A response after the expiry must not revive the lease.
      if (!isLost && newExpiry > this.#expiry) {
        this.#expiry = newExpiry;
        this.#renewalDue = sent + jitter(Math.min(usableMs / 3, answer.renew_within_ms ?? Infinity));
        this.#renewalFailure = undefined;
      }

      if (answer.notice) {
        this.notice = { by: answer.notice.by, why: answer.notice.why };
        this.#noticeController().abort();
      }
    } catch (error) {
      // After the release has begun, a GoneError is no loss, because the release itself may have removed the claim.
      if (error instanceof GoneError && !this.#released) this.#markLost(error.reason, error.message);

      // Any other failure leaves the expiry as it is, and only brings the next renewal forward.
      failure = error as Error;
      this.#renewalFailure = failure.message;
      const retryAt = this.#now() + jitter(Math.min(this.#usableMs / 20, 5000));
      this.#renewalDue = Math.min(this.#renewalDue, retryAt);
    }

    this.#renewOrExpire();
    this.#reportRenewal(sent, previousExpiry, failure);
    return failure;
  }

  #sendRenewal(body: Requests["renew"], timeoutMs: number): Promise<Answers["renew"]> {
    const { resumeLock } = this.#terms;
    if (resumeLock) return resumeLock.renewBefore(body, timeoutMs, this.#renewalCancellation);
    return this.#server.post("renew", this.key, body, timeoutMs, this.#renewalCancellation);
  }

  #throwIfLost(): void {
    const error = this.#detectLoss();
    if (error) throw error;
  }

  /** Marks the lease as lost if its time is up. Returns why the lock is lost, if it is. */
  #detectLoss(): LockLostError | undefined {
    if (this.#released) return this.#lossError; // The work is over, so it no longer matters if the time runs out.

    // Read the clock, because the expiry timer may fire late.
    if (this.#now() >= Math.min(this.#expiry, this.#maxHoldEnd)) this.#expire();
    return this.#lossError;
  }

  /** Marks the lease as lost. The reason is whichever came first, its maximum hold or its expiry. */
  #expire(): void {
    const what = `lock ${JSON.stringify(this.key)} is lost`;
    if (this.#maxHoldEnd <= this.#expiry) {
      this.#markLost("max-hold", `${what}, because its maxHoldMs of ${this.#terms.maxHoldMs} is over`);
      return;
    }

    const usualCause = this.#terms.autoRenew
      ? "no response arrived, or the event loop was blocked"
      : "autoRenew is off, and no renewal succeeded before the lease expired";
    this.#markLost("expired", `${what}, because it was not renewed in time: ${this.#renewalFailure ?? usualCause}`);
  }

  #markLost(reason: string, why: string): void {
    if (this.#lossError) return; // Only the first loss counts.
    this.#lossError = withKey(new LockLostError(why), this.key);
    this.#lossReason = reason;

    this.#unregister();
    this.#renewalCancellation.abort();
    this.#lossListeners?.forEach((listener) => listener());
    abortOverridden(this.#lossController(), this.#lossError);
    this.#reportLoss();
  }
}

/**
 * Lets Node notice idle connections that the server closed while the caller's work blocked the event loop. It takes two
 * event loop iterations to be sure that Node has polled the sockets.
 */
async function noticeClosedConnections(): Promise<void> {
  await nextTurn();
  await nextTurn();
}
