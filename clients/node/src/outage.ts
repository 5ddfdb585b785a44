import type { UnavailableError } from "./errors.js";
import type { Server } from "./server.js";

const WARN_AFTER = 5000;

/**
 * Watches the requests of one waiter that fail in a row, and warns that it waits for a store that is down.
 * Each waiter keeps its own time, because other keys may get responses while its shard is down.
 */
export class OutageWarning {
  #due = Infinity;
  #done = false;

  constructor(private readonly server: Server) {}

  /** Notes that a request has failed now, which was allowed to wait in the server for waitMs. */
  noteFailure(error: UnavailableError, sent: number, waitMs: number, now: number): void {
    // The server reports a failure of its store only when the wait is over, so the outage may be as old as
    // the request. If a request fails earlier, as in a restart of the server, the outage begins now.
    const began = now >= sent + waitMs ? sent : now;
    this.#due = Math.min(this.#due, began + WARN_AFTER);
    if (this.#done || now < this.#due) return;
    this.#done = true;
    if (this.server.warnedOfOutage) return;
    this.server.warnedOfOutage = true;
    process.emitWarning(`still waiting for ${this.server.storeName}: ${error.message}`, "PawlWarning");
  }
}
