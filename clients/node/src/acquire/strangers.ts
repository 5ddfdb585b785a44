import { LockHeldError } from "../errors.js";
import type { RenewedLease } from "../hold/lease.js";

const PATIENCE = 1000; // A test that releases the stranger's lease soon still sees the waiter get the lock.

type Acquire = (waitMs: number) => Promise<RenewedLease>;

/** The leases of a MemoryClient's `occupy`. A test of a held lock must not take the whole wait of the code under test. */
export class Strangers {
  readonly #leases = new Map<string, RenewedLease>();

  add(lease: RenewedLease): RenewedLease {
    this.#leases.set(lease.key, lease);
    return lease;
  }

  /** Calls acquire, but lets a wait that has a limit time out early if a stranger still holds key. */
  shortenWait(key: string, waitMs: number, acquire: Acquire): Promise<RenewedLease> {
    const isLongLimit = waitMs > PATIENCE && waitMs < Infinity;
    return isLongLimit && this.#holds(key) ? this.#waitBriefly(key, waitMs, acquire) : acquire(waitMs);
  }

  async #waitBriefly(key: string, waitMs: number, acquire: Acquire): Promise<RenewedLease> {
    try {
      return await acquire(PATIENCE);
    } catch (error) {
      if (!(error instanceof LockHeldError) || this.#holds(key)) throw error;
      return await acquire(waitMs - PATIENCE); // The stranger has left, and another caller has the lock.
    }
  }

  #holds(key: string): boolean {
    const lease = this.#leases.get(key);
    return lease !== undefined && !lease.endError();
  }
}
