// Decides what follows each response to an acquire request. Times are milliseconds since the acquire began.

/** Errors are retried this long even if the caller's wait is shorter, to survive a server restart. */
export const RETRY_FOR = 5000;
/** A scheduled job or a resume has no second chance, so it waits this long for a pause of Redis. */
export const LONGEST_PAUSE = 135_000;
const DENIAL_PAUSE = 250;
const BACKOFF_STEP = 100;
const LONGEST_BACKOFF = 1000;

/**
 * A response that is not a grant.
 *
 * - held: the key has a holder.
 * - blocked: the key is not free, but has no known holder.
 * - unavailable: the server or the store has failed.
 * - paused: Redis grants no locks for now.
 * - denied: the store does not permit the request, perhaps because its password is being rotated.
 * - login-failed: Redis has rejected this process's own user name or password.
 * - refused: a retry would not help.
 */
export type Response = "held" | "blocked" | "unavailable" | "paused" | "denied" | "login-failed" | "refused";

/** What is fixed for one call of acquire. */
export interface Limits {
  /** How long to wait for the lock. */
  readonly waitMs: number;
  /** How long to wait for the store, if that is longer. */
  readonly outageWaitMs: number;
  readonly ttlMs: number;
  /** The lock is for a scheduled job. */
  readonly once: boolean;
  /** This process has its own connections to the store. */
  readonly private: boolean;
  /** The client's option. */
  readonly retryMs: number | undefined;
}

/** The requests for one key that have failed in a row. All of the key's waiters in this process add to them. */
export interface Failures {
  readonly count: number;
  /** The time since the first of them began. */
  readonly lastedMs: number;
  /** The client of one of them has reached the server before, so the address is right. */
  readonly reached: boolean;
}

/** Send again after backoffMs, less a random part, but at most after limitMs. */
export interface Retry {
  readonly backoffMs: number;
  readonly limitMs: number;
  /** The caller keeps waiting for a store that is down. */
  readonly isOutage: boolean;
}

export const IMMEDIATELY: Retry = { backoffMs: 0, limitMs: 0, isOutage: false };

/**
 * Decides whether and when a claim sends its next request. It has no clock, and does no I/O.
 *
 * For each attempt, the claim calls `beginning`, waits for its turn in this process, calls `sending`, and then calls
 * `after`, unless it was granted. The parameter `reached` says whether the address has ever responded to this client.
 *
 * Python has the same class, and both must pass clients/testdata/attempts.json.
 */
export class Attempts {
  readonly #limits: Limits;
  #endsAt: number;
  #beganAt = 0;
  #lastWaitMs = 0;
  #firstSentAt: number | undefined;
  #hadHolder = false;
  /** This claim's own failures since the store last rejected it. They set the backoff. */
  #ownFailures = 0;
  /** A password rotation can explain a denial only if the store has permitted this claim before. */
  #permitted = false;
  #deniedUntil = Infinity;

  constructor(limits: Limits) {
    this.#limits = limits;
    this.#endsAt = limits.waitMs;
  }

  /** When the wait for the lock is over. */
  get endsAt(): number {
    return this.#endsAt;
  }

  /** When the last attempt began. */
  get beganAt(): number {
    return this.#beganAt;
  }

  /** How long the last request was allowed to wait in the server. */
  get lastWaitMs(): number {
    return this.#lastWaitMs;
  }

  get hasSent(): boolean {
    return this.#firstSentAt !== undefined;
  }

  /** Records how much of the wait a short pause has taken in all. A try stays a try. */
  giveBack(pausedMs: number): void {
    if (this.#limits.waitMs > 0) this.#endsAt = Math.max(this.#endsAt, this.#limits.waitMs + pausedMs);
  }

  beginning(now: number): void {
    this.#beganAt = now;
  }

  /**
   * Returns for how long the request of this attempt may wait in the server.
   *
   * A private server retries store errors for as long as a request may wait. Until it has reached its store, no request
   * waits, so that a wrong address fails quickly.
   */
  mayWait(reached: boolean): number {
    if (this.#limits.private && !reached) return 0;
    return Math.max(this.#endsAt - this.#beganAt, 0);
  }

  /**
   * Returns how much of a once job's period has passed, if its next request must say so. That is its wait for the store, or
   * the time since the tick that the caller has named, whichever is longer.
   */
  lateness(now: number, sinceDueMs = 0): number | undefined {
    if (!this.#limits.once) return undefined;
    if (this.#hadHolder) return undefined; // After a wait for a holder, the period counts from the grant.
    if (this.#firstSentAt === undefined && sinceDueMs <= 0) return undefined;

    const waitedMs = now - (this.#firstSentAt ?? now);
    return Math.floor(Math.max(waitedMs, sinceDueMs));
  }

  /** Records a request that may wait in the server for waitMs. */
  sending(now: number, waitMs: number): void {
    this.#firstSentAt ??= now;
    this.#lastWaitMs = waitMs;
  }

  /** Returns undefined if response is final. If it is a failure, then failures must include it. */
  after(response: Response, now: number, reached: boolean, failures: Failures): Retry | undefined {
    switch (response) {
      case "held":
      case "blocked":
        return this.#afterRejection(response === "held");
      case "unavailable":
      case "paused":
        return this.#afterFailure(response === "paused", now, reached, failures);
      case "denied":
      case "login-failed":
        return reached ? this.#afterDenial(response === "login-failed", now) : undefined;
      case "refused":
        return undefined;
    }
  }

  /** Reports whether to give up, because the address has never responded, and is probably wrong. */
  isAddressWrong(now: number, reached: boolean, failures: Failures): boolean {
    const { waitMs, retryMs = 0 } = this.#limits;
    if (reached || failures.reached) return false;
    if (!this.#limits.private && waitMs < Infinity) return false; // On a shared server, retry until the wait limit is reached.
    if (failures.count <= 1) return false; // One slow request proves nothing.

    return outageLength(now, failures) >= Math.max(retryMs, RETRY_FOR);
  }

  #afterRejection(hasHolder: boolean): Retry | undefined {
    // A rejected request that could wait leaves the claim in the store's queue. Only a try removes it.
    if (this.#beganAt >= this.#endsAt) return undefined;

    this.#hadHolder ||= hasHolder;
    this.#ownFailures = 0;
    this.#permitted = true;
    this.#deniedUntil = Infinity;
    return IMMEDIATELY;
  }

  /** An outage is retried until both the wait and the time for retries are over. */
  #afterFailure(isPause: boolean, now: number, reached: boolean, failures: Failures): Retry | undefined {
    const { waitMs, outageWaitMs, once, retryMs } = this.#limits;
    const pauseWaitMs = isPause && once ? LONGEST_PAUSE : 0;
    const waitLeftMs = Math.max(waitMs, outageWaitMs, pauseWaitMs) - now;
    const usualRetryMs = isPause ? 0 : RETRY_FOR; // The store has already waited for a short pause.
    const retryLeftMs = (retryMs ?? usualRetryMs) - outageLength(now, failures);
    const leftMs = Math.max(waitLeftMs, retryLeftMs, 0);

    // Unless retryMs is set, retry at least once, even if the first request alone took all that time.
    const owesRetry = retryMs === undefined && failures.count <= 1 && !isPause;
    if (leftMs === 0 && !owesRetry) return undefined;
    if (this.isAddressWrong(now, reached, failures)) return undefined;

    this.#ownFailures++;
    const backoffMs = Math.min(this.#ownFailures * BACKOFF_STEP, LONGEST_BACKOFF);
    return { backoffMs, limitMs: leftMs, isOutage: leftMs > 0 };
  }

  /**
   * Retries for one TTL, unless the permission was missing from the start. A private server reports that immediately.
   * Otherwise it retries until the request's wait is over.
   */
  #afterDenial(isLogin: boolean, now: number): Retry | undefined {
    const { waitMs, ttlMs } = this.#limits;
    if (now >= waitMs) return undefined;

    this.#permitted ||= isLogin; // The client has reached the store, so its login has worked before.
    if (this.#lastWaitMs > 0) { // The server does not retry a try, so only the next request shows the cause.
      this.#permitted ||= now - this.#beganAt >= this.#lastWaitMs * 0.9; // The margin allows for the server's different clock.
      this.#deniedUntil = Math.min(this.#deniedUntil, now + ttlMs);
      if (!this.#permitted || now >= this.#deniedUntil) return undefined;
    }

    // With an endless backoff, the pause is exactly the limit.
    return { backoffMs: Infinity, limitMs: Math.min(DENIAL_PAUSE, waitMs - now), isOutage: false };
  }
}

/**
 * Returns how long the outage has lasted during this acquire.
 *
 * If earlier time counted, a new acquire would fail immediately with the previous waiter's error. Two callers that acquire
 * again after each failure, such as election candidates, would then pass that error back and forth in a busy loop.
 */
function outageLength(now: number, failures: Failures): number {
  return Math.min(failures.lastedMs, now);
}
