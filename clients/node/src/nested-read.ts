// Warns of a read lock that waits inside a run that holds the same key.
//
// A writer that arrives between the two waits for the run, and the inner read lock waits for the writer. That is no
// DeadlockError, because the writer may give up.
import type { RenewedLease } from "./lease.js";
import type { Server } from "./server.js";
import { responseTimeout } from "./timers.js";

const PAUSE = 2000;
const TURNS = 8; // A blocked event loop must not use up a pause.

/**
 * Returns the result of acquire, and warns once if that takes long while one of the enclosing leases holds key.
 *
 * An outage also makes a reader wait. So it queries the store after a pause, and warns only if the wait outlasts the
 * response by another pause.
 */
export async function watchNestedRead<T>(server: Server, key: string, enclosing: RenewedLease[], acquire: Promise<T>): Promise<T> {
  let ended = false;
  let stopTimer: (() => void) | undefined;
  const afterPause = (step: () => void): void => {
    if (ended) return;
    stopTimer = responseTimeout(() => {
      if (enclosing.some((lease) => lease.holdIn(server.store))) step();
    }, PAUSE, { turns: TURNS, ref: false });
  };
  const queryStore = (): void => {
    server.post("lock", key, undefined, PAUSE).then(() => afterPause(() => warn(key)), () => afterPause(queryStore));
  };
  afterPause(queryStore);
  try {
    return await acquire;
  } finally {
    ended = true;
    stopTimer?.();
  }
}

function warn(key: string): void {
  const what = `read lock ${JSON.stringify(key)} is nested in a run that holds the same key, and is still waiting`;
  const why = "A writer has probably queued in between, which blocks the key until that writer gives up";
  process.emitWarning(`${what}. ${why}. Use the enclosing run's lease instead`, "PawlWarning");
}
