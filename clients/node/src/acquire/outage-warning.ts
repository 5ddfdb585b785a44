import type { UnavailableError } from "../errors.js";
import type { Server } from "../requests/server.js";

const WARN_AFTER = 5000;

/**
 * Tracks the consecutive failed requests of one caller, and tells the client's OutageLog when the outage is long. Each caller
 * also times its own outage, because other keys may get responses while its shard is down.
 */
export class OutageWarning {
  #began = Infinity;
  /** For how long this caller's requests had failed at the last of them, and those of all the client's callers. */
  #ownMs = 0;
  #allMs = 0;

  constructor(private readonly server: Server, private readonly key: string) {}

  /** Records a failed request, which was allowed to wait in the server for waitMs. */
  noteFailure(sent: number, waitMs: number, now: number): void {
    // The server reports a failure of its store only when the wait is over, so the outage may be as old as
    // the request. If a request fails earlier, as in a restart of the server, the outage begins now.
    const began = now >= sent + waitMs ? sent : now;
    this.#began = Math.min(this.#began, began);
    this.#ownMs = now - this.#began;

    // Many short calls add up, unless the address has never responded. Their errors then say that it may be wrong.
    const { contact, outageLog } = this.server;
    this.#allMs = contact.reached ? outageLog.noteFailure(now - began) : 0;
  }

  /** Records that the caller keeps waiting after error. The rest of a pause does not count, because it may end early. */
  noteWait(error: UnavailableError): void {
    if (this.#allMs >= WARN_AFTER) this.server.outageLog.warnOfWait(error);
    else if (this.#ownMs >= WARN_AFTER) this.server.outageLog.warnOfWait(error, this.key);
  }

  /** Records that the caller gets error. That alone is enough for a brief outage, or a wrong address. */
  noteGivingUp(error: UnavailableError): void {
    if (!this.server.contact.reached) return;

    const pauseLeftMs = error.retryAfterMs ?? 0;
    if (this.#allMs + pauseLeftMs >= WARN_AFTER) this.server.outageLog.warnOfFailure(error);
    else if (this.#ownMs >= WARN_AFTER) this.server.outageLog.warnOfFailure(error, this.key);
  }
}
