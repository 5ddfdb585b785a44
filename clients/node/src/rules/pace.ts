// Decides when a lease is renewed. Times are milliseconds since the granted request was sent.
import { usable } from "./term.js";

// Each of these divides the usable time of a lease.
const RENEWALS_PER_TERM = 3; // while renewals succeed
const RESENDS_PER_TERM = 6; // while they get no response
const RETRIES_PER_TERM = 20; // while they fail

const LONGEST_RETRY_PAUSE = 5000;
const LONGEST_RENEW_TIMEOUT = 60_000;

/** What a grant or a renewal says about the time that is left. */
interface Validity {
  readonly left_ms: number;
  /** A store may need renewals before the TTL does. */
  readonly renew_within_ms?: number;
}

/** When the next automatic renewal is due, and how long a renewal may take. */
export class Pace {
  /** Sets the pace: how long the grant was valid for, or less if the store asks for that. */
  readonly #usableMs: number;
  readonly #isAutomatic: boolean;
  readonly #jitter: (ms: number) => number;
  #dueAt: number;
  #lastFailure?: string;

  constructor(grantedAt: number, grant: Validity, isAutomatic: boolean, jitter: (ms: number) => number) {
    const renewWithinMs = grant.renew_within_ms ?? Infinity;
    this.#usableMs = Math.min(usable(grant.left_ms), RENEWALS_PER_TERM * renewWithinMs);
    this.#isAutomatic = isAutomatic;
    this.#jitter = jitter;
    this.#dueAt = grantedAt + this.intervalMs;
  }

  /** The usual time between two renewals. */
  get intervalMs(): number {
    return this.#usableMs / RENEWALS_PER_TERM;
  }

  /** When the next automatic renewal is due. That is never, if the holder renews by hand. */
  get dueAt(): number {
    return this.#isAutomatic ? this.#dueAt : Infinity;
  }

  /** The error of the last renewal, if it failed. */
  get lastFailure(): string | undefined {
    return this.#lastFailure;
  }

  /** Records that an automatic renewal is about to be sent. The next one is due soon, in case this one hangs. */
  began(now: number): void {
    this.#dueAt = now + this.#usableMs / RESENDS_PER_TERM;
  }

  /** Records a renewal that has extended the lease. */
  renewed(sent: number, answer: Validity): void {
    const intervalMs = Math.min(usable(answer.left_ms) / RENEWALS_PER_TERM, answer.renew_within_ms ?? Infinity);
    this.#dueAt = sent + this.#jitter(intervalMs);
    this.#lastFailure = undefined;
  }

  /** Records a failure. The retry comes soon, but delays no renewal that is due even sooner. */
  failed(now: number, message: string): void {
    const pauseMs = Math.min(this.#usableMs / RETRIES_PER_TERM, LONGEST_RETRY_PAUSE);
    this.#dueAt = Math.min(this.#dueAt, now + this.#jitter(pauseMs));
    this.#lastFailure = message;
  }

  /** Makes an automatic renewal due immediately. */
  hurry(): void {
    this.#dueAt = 0;
  }

  automaticTimeout(): number {
    return Math.min(this.#usableMs, LONGEST_RENEW_TIMEOUT);
  }

  /** Allows most of the time that is left, because even a slow response extends the lease. The rest is for a retry. */
  manualTimeout(leftMs: number): number {
    const mostOfItMs = (leftMs * 4) / 5;
    const leastMs = this.#usableMs / RESENDS_PER_TERM;
    return Math.min(Math.max(mostOfItMs, leastMs), LONGEST_RENEW_TIMEOUT);
  }
}
