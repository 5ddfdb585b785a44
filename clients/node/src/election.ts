import type { Session } from "./acquire/spec.js";
import { UnavailableError } from "./errors.js";
import type { RenewedLease } from "./hold/lease.js";
import type { Lease, Lock } from "./types.js";

/** Campaigns for lock, and calls work each time it wins. Returns once work finishes without losing the lock. */
export async function lead<T>(
  { keeper, server }: Session, lock: Lock, work: (lease: Lease) => T | PromiseLike<T>, signal?: AbortSignal,
): Promise<T> {
  for (;;) {
    let won: RenewedLease | undefined;
    try {
      return await lock.run((lease) => {
        won = lease as RenewedLease;
        return work(lease);
      }, { signal });
    } catch (error) {
      // Retry only after a loss or an outage of the election's own lock. Rethrow errors of a lock that the work acquires.
      const isOwnFailure = won ? won.lossError() !== undefined : error instanceof UnavailableError;
      if (signal?.aborted || !isOwnFailure) throw error;
      if (keeper.closing) continue; // The next campaign rejects instead of retrying.

      if (won) process.emitWarning(`${(error as Error).message}. The candidate will retry`, "PawlWarning");
      else server.outageLog.warnOfWait(error as Error); // No caller gets this error, although the address may be wrong.
    }
  }
}
