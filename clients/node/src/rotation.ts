import { PawlError, UnavailableError } from "./errors.js";
import { DENIED, LoginError } from "./protocol.js";
import type { Server } from "./server.js";

/**
 * Keeps one waiter waiting while the password of its store is rotated.
 *
 * A private server returns a denial immediately if the permission was missing from the start. Otherwise it
 * retries, but only until the wait of that request is over. The waiter then retries for one TTL.
 */
export class Rotation {
  #permitted = false;
  #giveUp = Infinity;

  constructor(private readonly server: Server, private readonly ttlMs: number) {}

  /** Notes that the store has accepted a request of this waiter. */
  notePermission(): void {
    [this.#permitted, this.#giveUp] = [true, Infinity];
  }

  /** Reports whether to retry a request that has failed now, and was allowed to wait in the server for waitMs. */
  mayExplain(error: unknown, sent: number, waitMs: number, now: number): boolean {
    const final = error instanceof PawlError && !(error instanceof UnavailableError);
    const denied = error instanceof LoginError || (final && error.message.includes(DENIED));
    if (!denied || !this.server.reached) return false;
    this.#permitted ||= error instanceof LoginError; // The client has logged in before.
    if (waitMs === 0) return true; // The server does not retry a try, so only the next request can tell.
    this.#permitted ||= now - sent >= waitMs * 0.9; // The server's clock is not ours.
    this.#giveUp = Math.min(this.#giveUp, now + this.ttlMs);
    return this.#permitted && now < this.#giveUp;
  }
}
