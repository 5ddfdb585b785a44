// Decides when a lease is valid. Times are milliseconds since the granted request was sent.
import type { LockLostError } from "../errors.js";

/**
 * Returns the time until the lease counts as lost. That is a little less than leftMs, so that the work can stop before the
 * lock expires in the store.
 */
export function usable(leftMs: number): number {
  return leftMs - Math.min(leftMs / 10, 1000);
}

/** When a lease ends, and why. Nothing revives a lease that is lost. */
export class Term {
  #expiry: number;
  readonly #maxHoldEnd: number;
  #lossError?: LockLostError;
  #lossReason = "";

  /** heldSince is later than grantedAt for a lease that comes from a hand-over. */
  constructor(grantedAt: number, leftMs: number, maxHoldMs: number, heldSince = grantedAt) {
    this.#expiry = grantedAt + usable(leftMs);
    this.#maxHoldEnd = heldSince + maxHoldMs;
  }

  /** When the lease expires, unless it is renewed. */
  get expiry(): number {
    return this.#expiry;
  }

  /** The expiry, or the end of the maximum hold if that comes first. */
  get deadline(): number {
    return Math.min(this.#expiry, this.#maxHoldEnd);
  }

  get lossError(): LockLostError | undefined {
    return this.#lossError;
  }

  /** One word for the observer, such as "expired". It is empty until the lease is lost. */
  get lossReason(): string {
    return this.#lossReason;
  }

  /** Returns the reason for which the lease must now be lost, if any. It names the limit that came first. */
  dueLoss(now: number): "max-hold" | "expired" | undefined {
    const isOver = now >= this.deadline;
    if (!isOver || this.#lossError) return undefined;

    return this.#maxHoldEnd <= this.#expiry ? "max-hold" : "expired";
  }

  /** Records a renewal, and reports whether it has moved the expiry. Record a loss that is due first. */
  extend(sent: number, leftMs: number): boolean {
    const newExpiry = sent + usable(leftMs); // The store may have started the TTL as soon as the request was sent.
    const isLater = newExpiry > this.#expiry; // It is not if the response to a later renewal came first.
    if (this.#lossError || !isLater) return false;

    this.#expiry = newExpiry;
    return true;
  }

  /** Records a loss, and reports whether it is the first. Only that one counts. */
  lose(reason: string, error: LockLostError): boolean {
    if (this.#lossError) return false;

    this.#lossError = error;
    this.#lossReason = reason;
    return true;
  }
}
