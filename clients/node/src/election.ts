import { UnavailableError } from "./errors.js";
import type { Server } from "./server.js";
import type { Lease, Lock } from "./types.js";

/** Calls work whenever it holds lock, until work ends without a loss. */
export async function lead<T>(server: Server, lock: Lock, work: (lease: Lease) => T | PromiseLike<T>, signal?: AbortSignal): Promise<T> {
  for (;;) {
    let won: Lease | undefined;
    try {
      return await lock.run((lease) => work((won = lease)), { signal });
    } catch (error) {
      // The errors of another lock, which the work takes, pass.
      if (signal?.aborted || !(won ? won.signal.aborted : error instanceof UnavailableError)) throw error;
      if (server.closing) continue; // The next campaign rejects instead of retrying.
      process.emitWarning(`${(error as Error).message}. The candidate will retry`, "PawlWarning");
    }
  }
}
