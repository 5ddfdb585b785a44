import { PawlError, UnavailableError } from "../errors.js";
import { isDenial, LoginError } from "../store/protocol.js";
import type { Server } from "../requests/server.js";

/**
 * Keeps one waiter waiting while the password of its store is rotated.
 *
 * A private server returns a permission error immediately if the permission was missing from the start. Otherwise it
 * retries, but only until the request's wait is over. The waiter then retries for one TTL.
 */
export class Rotation {
  #permitted = false;
  #giveUp = Infinity;

  constructor(private readonly server: Server, private readonly ttlMs: number) {}

  /** Notes that the store has accepted a request of this waiter. */
  notePermission(): void {
    [this.#permitted, this.#giveUp] = [true, Infinity];
  }

  /**
   * Reports whether a rotation may explain error, so that the request should be retried. waitMs is how long the request
   * was allowed to wait in the server.
   */
  mayExplain(error: unknown, sent: number, waitMs: number, now: number): boolean {
    const final = error instanceof PawlError && !(error instanceof UnavailableError);
    const denied = error instanceof LoginError || (final && isDenial(error));
    if (!denied || !this.server.reached) return false;
    this.#permitted ||= error instanceof LoginError; // The client has authenticated successfully before.
    if (waitMs === 0) return true; // The server does not retry a try-lock, so only the next request shows the cause.
    this.#permitted ||= now - sent >= waitMs * 0.9; // The margin allows for the server's different clock.
    this.#giveUp = Math.min(this.#giveUp, now + this.ttlMs);
    return this.#permitted && now < this.#giveUp;
  }
}
