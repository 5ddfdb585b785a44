import type { Server } from "../requests/server.js";

const WARN_AFTER = 5000;

/**
 * Tracks the consecutive failed requests of one waiter, and warns that it is waiting for a store that is down. Each waiter
 * times its own outage, because other keys may get responses while its shard is down.
 */
export class OutageWarning {
  #due = Infinity;
  #done = false;

  constructor(private readonly server: Server) {}

  /** Records a failed request, which was allowed to wait in the server for waitMs. */
  noteFailure(error: Error, sent: number, waitMs: number, now: number): void {
    // The server reports a failure of its store only when the wait is over, so the outage may be as old as
    // the request. If a request fails earlier, as in a restart of the server, the outage begins now.
    const began = now >= sent + waitMs ? sent : now;
    this.#due = Math.min(this.#due, began + WARN_AFTER);
    if (this.#done || now < this.#due) return;

    this.#done = true;
    this.server.contact.warnOfOutage(`still waiting for ${this.server.storeName}: ${error.message}`);
  }
}
