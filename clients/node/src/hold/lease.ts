import { LockLostError, withKey } from "../errors.js";
import type { Reporter } from "../observe/reporter.js";
import { LOOKUP_TIMEOUT, type Server } from "../requests/server.js";
import { withToken } from "../rules/handle.js";
import { Pace } from "../rules/pace.js";
import { wasLostBeforeRelease } from "../rules/release.js";
import { isExclusive, type Size } from "../rules/size.js";
import { Term } from "../rules/term.js";
import { abortOverridden, lazySignal, override, type SignalName, signalOf } from "../runtime/abort.js";
import { Cancellation } from "../runtime/cancellation.js";
import { clamp, jitter, stopwatch, type Stopwatch } from "../runtime/clock.js";
import type { Remove } from "../runtime/list.js";
import { clearTimeout, nextTurn, setTimeout } from "../runtime/timers.js";
import { Guard } from "../sql/fence.js";
import { GoneError } from "../store/protocol.js";
import type { Answers, Grant, Handle, Requests } from "../store/store.js";
import type { Dialect, Holder, Lease, Notice, Transaction } from "../types.js";
import type { Holding } from "./holding.js";
import type { Keeper } from "./keeper.js";
import type { LookUps } from "./look-up.js";
import { type FailedRelease, Release } from "./release.js";
import type { ResumeLock } from "./resume-lock.js";
import type { Succession } from "./succession.js";

const TICK = 500; // Timers stop during system suspend, so a lease checks the clock at least this often.

/** The parts of its client that a lease uses. */
interface Owner {
  readonly server: Server;
  readonly keeper: Keeper;
  readonly lookUps: LookUps;
}

/** What is fixed for one lease. */
export interface LeaseOptions {
  readonly maxHoldMs: number;
  readonly autoRenew: boolean;
  readonly size: Size;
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

/**
 * A granted lock. Its Term decides when it is lost, and its Pace when it is renewed. This class reads the clock, sets the
 * timer, sends the renewals, starts the Release, and tells the holder, the observer and its Holding.
 */
export class RenewedLease implements Lease {
  readonly token: bigint;
  declare readonly signal: AbortSignal;
  declare readonly noticeSignal: AbortSignal;
  notice?: Notice;

  readonly #server: Server;
  readonly #keeper: Keeper;
  readonly #lookUps: LookUps;
  readonly #handle: Handle;
  readonly #options: LeaseOptions;
  readonly #holding: Holding;
  readonly #registrations: Remove[];
  readonly #leaveRuns?: Remove;
  /** Set if the grant has a block of tokens. */
  readonly #succession?: Succession;

  // The deadlines and the renewals. All times are readings of #now.
  readonly #now: Stopwatch;
  readonly #term: Term;
  readonly #pace: Pace;
  readonly #renewalCancellation = new Cancellation();
  #timer?: NodeJS.Timeout;

  // The release.
  #released?: Promise<void>; // set when the release begins, or the lease is detached
  #releasedError?: LockLostError;
  #releasedByClose = false;
  #retryAllowed = false;
  #provisional: boolean;

  // These are created on first use, because most leases never need them.
  #lossListeners?: (() => void)[];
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
  constructor(
    owner: Owner, readonly key: string, grant: Grant, sinceSent: Stopwatch, options: LeaseOptions, holding: Holding,
    succession?: Succession,
  ) {
    const { server, keeper } = owner;
    this.token = succession?.token ?? grant.token;
    this.#server = server;
    this.#keeper = keeper;
    this.#lookUps = owner.lookUps;
    this.#handle = grant.handle;
    this.#options = options;
    this.#holding = holding;
    this.#succession = succession;
    this.#provisional = options.provisional ?? false;

    this.#now = sinceSent;
    const heldSince = this.#isInherited() ? sinceSent() : grant.waited_ms;
    this.#term = new Term(grant.waited_ms, grant.left_ms, options.maxHoldMs, heldSince);
    this.#pace = new Pace(grant.waited_ms, grant, options.autoRenew, jitter);

    Object.defineProperty(this, "signal", LAZY_SIGNAL);
    Object.defineProperty(this, "noticeSignal", LAZY_NOTICE_SIGNAL);

    this.#registrations = [keeper.onClose.add(this.#onClientClose), keeper.leases.add(this)];
    if (options.inRun) this.#leaveRuns = keeper.runs.add(this);
    holding.renewer = this;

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

    this.#releasedError ??= this.#newLostError(`lock ${JSON.stringify(this.key)} was released: acquire it again`);
    return this.#releasedError;
  }

  /** Returns why the lock is lost, if it is. A release is no loss. */
  lossError(): LockLostError | undefined {
    return this.#detectLoss();
  }

  /** Calls listener when the lock is lost later. Unlike a listener on `signal`, this creates no AbortSignal. */
  onLoss(listener: () => void): void {
    this.#lossListeners ??= [];
    this.#lossListeners.push(listener);
  }

  /** Resolves when the lease has been released or detached. */
  ended(): Promise<void> {
    if (this.#released) return this.#released;

    this.#lazyEnded ??= new Promise((resolve) => (this.#resolveEnded = resolve));
    return this.#lazyEnded;
  }

  readonly renew = async (): Promise<void> => {
    this.check();
    await noticeClosedConnections();

    const timeout = this.#pace.manualTimeout(this.#term.expiry - this.#now());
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
    const hasCounted = this.#options.once && this.#released && !this.#retryAllowed;
    // Closing the client can release a lease while its work still runs, which is not the holder's mistake.
    if (hasCounted && !this.#releasedByClose) {
      const consequence = `this run of ${JSON.stringify(this.key)} counts for its period`;
      throw new Error(`allowRetry came after the release, so ${consequence}: call it inside run`);
    }

    this.#retryAllowed = true;
  };

  /** Ends the provisional state, so that the release counts this run of a once job for its period. */
  countRun(): void {
    this.#provisional = false;
  }

  readonly release = async (): Promise<void> => {
    this.#detectLoss(); // Do this first, because a lease no longer expires once its release has begun.

    this.#released ??= this.#handOverOrRelease().finally(() => this.#end());
    this.#resolveEnded?.(this.#released);

    await this.#released;
    this.#throwIfLost();
  };

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }

  readonly detach = async (): Promise<string> => {
    this.check();

    const timeout = Math.min(this.#pace.intervalMs, LOOKUP_TIMEOUT);
    await this.#server.inTurn(this.#server.queues.lookups.join(), "detach", this.key, timeout, async () => {
      const failure = await this.tryRenew(timeout, true);
      this.check();
      if (failure) throw withKey(failure, this.key);
    });
    this.check(); // It may have been released or lost meanwhile.

    clearTimeout(this.#timer);
    this.#renewalCancellation.abort();
    this.#holding.remove();
    this.#released = this.#releaseResumeLock().finally(() => this.#end());
    this.#resolveEnded?.(this.#released);
    this.#reportRelease();
    await this.#released;

    const handle = this.#handle.toString();
    return this.#isInherited() ? withToken(handle, this.token) : handle;
  };

  #isInherited(): boolean {
    return this.#succession !== undefined && this.token !== this.#succession.grant.token;
  }

  readonly fence = (transaction: Transaction, dialect: Dialect, resource = this.key): Promise<void> =>
    new Guard(dialect, resource, { key: this.key, token: this.token, shared: !isExclusive(this.#options.size) }).run(transaction);

  /** Describes this holder, or returns undefined if the lease has ended or belongs to another store. */
  holdIn(storeIdentity: unknown): { size: Size; holder: Holder } | undefined {
    if (storeIdentity !== this.#server.storeIdentity) return undefined;
    if (this.#detectLoss() || this.#released) return undefined;

    const { size, label } = this.#options;
    const leftMs = Math.floor(this.#term.expiry - this.#now());
    const share = isExclusive(size) ? {} : { weight: size.weight };
    return { size, holder: { label, token: this.token, leftMs, ...share } };
  }

  /** Reports the grant and all later events. */
  observe(reporter: Reporter, waitedMs: number): void {
    this.#acquiredAt = this.#now();
    reporter.report("acquired", this, waitedMs);
    this.#reporter = reporter;
    this.#reportLoss(); // The lease may have been lost before the observer was attached.
  }

  #reportLoss(): void {
    const { lossReason, lossError } = this.#term;
    if (lossError) this.#reporter?.report("lost", this, lossReason, lossError);
  }

  #reportRelease(failure?: Error): void {
    if (!this.#term.lossError) this.#reporter?.report("released", this, this.#now() - this.#acquiredAt, failure);
  }

  #reportRenewal(sent: number, previousExpiry: number, failure?: Error): void {
    if (!this.#reporter) return;
    if (this.#term.lossError || this.#released) return; // No renewal is reported after the end of the lease.

    const now = this.#now();
    if (failure) this.#reporter.report("renewFailed", this, Math.max(this.#term.expiry - now, 0), failure);
    else this.#reporter.report("renewed", this, now - sent, Math.max(previousExpiry - now, 0));
  }

  #lossController(): AbortController {
    if (this.#lazyLossController) return this.#lazyLossController;

    this.#lazyLossController = new AbortController();
    // The expiry timer can't fire while the caller's code blocks the event loop, so the signal checks the deadline itself.
    // After a release it only looks aborted: a listener would break finished work, such as a response that is still being
    // read.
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
      this.#releasedByClose = !this.#options.inRun;
      this.#markLost("closed", `lock ${JSON.stringify(this.key)} is lost, because its client was closed`);
      if (this.#options.inRun) return; // The work is told to stop, and keeps the lock until it does.
    }
    await this.release();
  };

  async #handOverOrRelease(): Promise<void> {
    const elapsed = stopwatch();
    clearTimeout(this.#timer);
    this.#renewalCancellation.abort();

    // Release even a lost lease. The store may have applied a renewal whose response did not arrive in time, and would
    // then keep the key locked.
    if (this.#term.lossError) return await this.#releaseLostLease(this.#giveUpGrant());

    // Avoid sending the release on a connection that the server has closed, where it would fail with an unknown outcome. If
    // the retry then found the lock gone, the client would assume that the first request had released it, and would not
    // report a lock that was really lost. This also lets the previous holder queue again, in time for a hand-over.
    await noticeClosedConnections();

    // The heir wakes in a later microtask, so the observer hears of this release first.
    if (this.#succession?.handOver()) return this.#reportRelease();
    await this.#releaseValidLease(this.#giveUpGrant(), elapsed);
  }

  /** Lets the client's other callers have the key, and returns the release to send. */
  #giveUpGrant(): Release {
    this.#succession?.end();
    this.#holding.remove();

    const retry = this.#retryAllowed || this.#provisional;
    const resumed = this.#options.resumeLock !== undefined;
    const body = { handle: this.#handle, retry, resumed };
    return new Release(this.#server, this.key, body, this.#pace.intervalMs);
  }

  /** Retries during an outage, and marks the lease as lost if the store shows that it was. */
  async #releaseValidLease(release: Release, elapsed: Stopwatch): Promise<void> {
    let failure: Error | undefined;
    try {
      await release.send();
    } catch (error) {
      const failed = await release.retry(error, elapsed, () => this.#now() < this.#term.expiry);
      if (failed) failure = this.#noteFailedRelease(release, failed);
    }

    if (!failure && this.#options.resumeLock) await this.#releaseResumeLock();
    this.#reportRelease(failure);
  }

  /** Returns the error if the store may still have the claim. */
  #noteFailedRelease(release: Release, failed: FailedRelease): Error | undefined {
    const { error } = failed;
    if (error instanceof GoneError) {
      if (wasLostBeforeRelease(error, failed)) this.#markLost(error.reason, error.message, "store");
      return undefined;
    }

    release.warnOfFailure(error as Error);
    return error as Error;
  }

  async #releaseLostLease(release: Release): Promise<void> {
    // #markLost has removed this lease's onClose callback. Add it again, so that closing the client waits for this release.
    this.#registrations.push(this.#keeper.onClose.add(this.#onClientClose));
    if (this.#keeper.withdrawing) await this.#keeper.withdrawing;

    const wasClosed = this.#term.lossReason === "closed";
    const isGone = wasClosed ? await release.sendOnClose() : await release.sendAfterLoss();
    if (isGone) await this.#releaseResumeLock();
  }

  /** Lets another process resume the handle. Call it only when no release is in flight. */
  async #releaseResumeLock(): Promise<void> {
    await this.#options.resumeLock?.release();
  }

  /** Marks the lease as lost if its deadline has passed, or else starts a renewal if one is due. */
  #renewOrExpire(): void {
    clearTimeout(this.#timer);
    if (this.#detectLoss() || this.#released) return;

    const now = this.#now();
    if (now >= this.#pace.dueAt) {
      this.#pace.began(now);
      void this.tryRenew(); // Not awaited, so that a hung request can't delay the expiry.
    }

    const nextEvent = Math.min(this.#pace.dueAt, this.#term.deadline);
    const delayMs = clamp(nextEvent - now, 1, TICK);
    this.#timer = setTimeout(() => this.#renewOrExpire(), delayMs).unref();
  }

  /** Finds out now whether the store still has the lock. */
  hurry(): void {
    this.#succession?.end(); // A lease whose release has begun sends no renewal, but may be about to hand over.
    if (!this.#options.autoRenew) return void this.#renewIfGone();

    this.#pace.hurry();
    this.#renewOrExpire();
  }

  /** Only a renewal reports a loss, but it must not extend a lease that its holder renews by hand. */
  async #renewIfGone(): Promise<void> {
    if (this.#detectLoss() || this.#released) return;

    const { doubt } = this.#holding;
    const listed = await this.#lookUps.isListed(this.key, this.#handle, this.token);
    if (listed === undefined || this.#term.lossError || this.#released) return;

    if (listed) this.#holding.confirm(doubt);
    else await this.tryRenew();
  }

  /** Renews once, and returns the error if that fails. */
  async tryRenew(timeout = this.#pace.automaticTimeout(), detach = false): Promise<Error | undefined> {
    this.#succession?.end(); // Only this lease learns the response, which may be a loss or a release request.

    const body = { handle: this.#handle, detach };
    const { doubt } = this.#holding;
    const sent = this.#now();
    let previousExpiry = this.#term.expiry;
    let failure: Error | undefined;

    try {
      const answer = await this.#sendRenewal(body, timeout);
      previousExpiry = this.#term.expiry; // A concurrent renewal may have extended the lease meanwhile.

      this.#detectLoss(); // Do this first, because a response after the expiry must not revive the lease.
      const isExtended = this.#term.extend(sent, answer.left_ms);
      if (isExtended) this.#pace.renewed(sent, answer);
      this.#holding.confirm(doubt);

      if (answer.notice) {
        this.notice = { by: answer.notice.by, why: answer.notice.why };
        this.#noticeController().abort();
      }
    } catch (error) {
      // After the release has begun, a GoneError is no loss, because the release itself may have removed the claim.
      if (error instanceof GoneError && !this.#released) this.#markLost(error.reason, error.message, "store");

      // Any other failure leaves the expiry as it is, and only brings the next renewal forward.
      failure = error as Error;
      this.#pace.failed(this.#now(), failure.message);
    }

    this.#renewOrExpire();
    this.#reportRenewal(sent, previousExpiry, failure);
    return failure;
  }

  #sendRenewal(body: Requests["renew"], timeoutMs: number): Promise<Answers["renew"]> {
    const { resumeLock } = this.#options;
    if (resumeLock) return resumeLock.renewBefore(body, timeoutMs, this.#renewalCancellation);
    return this.#server.post("renew", this.key, body, timeoutMs, this.#renewalCancellation);
  }

  #throwIfLost(): void {
    const error = this.#detectLoss();
    if (error) throw error;
  }

  /** Marks the lease as lost if its time is up. Returns why the lock is lost, if it is. */
  #detectLoss(): LockLostError | undefined {
    if (this.#released) return this.#term.lossError; // The work is over, so it no longer matters if the time runs out.

    const reason = this.#term.dueLoss(this.#now()); // Read the clock, because the expiry timer may fire late.
    if (reason) this.#expire(reason);
    return this.#term.lossError;
  }

  #expire(reason: "max-hold" | "expired"): void {
    const what = `lock ${JSON.stringify(this.key)} is lost`;
    if (reason === "max-hold") {
      this.#markLost(reason, `${what}, because its maxHoldMs of ${this.#options.maxHoldMs} is over`);
      return;
    }

    const usualCause = this.#options.autoRenew
      ? "no response arrived, or the event loop was blocked"
      : "autoRenew is off, and no renewal succeeded before the lease expired";
    const cause = this.#pace.lastFailure ?? usualCause;
    this.#markLost(reason, `${what}, because it was not renewed in time: ${cause}`);
  }

  #markLost(reason: string, why: string, decidedBy: "store" | "client" = "client"): void {
    const error = this.#newLostError(why);
    const isFirstLoss = this.#term.lose(reason, error);
    if (!isFirstLoss) return;

    // The client's own deadlines leave the work a margin to stop in. After the store's word, it has yet to get one.
    if (decidedBy === "store") this.#holding.lose(reason, this.#options.inRun ?? false);
    else this.#holding.remove();

    this.#unregister();
    this.#renewalCancellation.abort();
    this.#lossListeners?.forEach((listener) => listener());
    abortOverridden(this.#lossController(), error);
    this.#reportLoss();
  }

  #newLostError(why: string): LockLostError {
    return withKey(new LockLostError(why), this.key);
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
