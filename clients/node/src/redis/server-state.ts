import { now } from "../runtime/timers.js";

const READING_LIFE = 10_000; // A reading of the server's clock gets old, because clocks drift and are adjusted.
export const CHECK_LIFE = 60_000; // The check is repeated, because settings change while clients run.

/** What one connection knows of one server. See redis/clock.go. */
export class ServerState {
  /** The server's maxmemory-policy lets it evict keys. */
  evicts = false;
  /** When rights.lua last found that the server and the user's permissions support locks. */
  checkedAt = -Infinity;
  /** The call of rights.lua that is in flight. It never rejects. */
  checking?: Promise<unknown>;
  #serverTime = 0;
  #answeredAt = -Infinity;
  #roundTrip = 0;

  get checked(): boolean {
    return now() - this.checkedAt < CHECK_LIFE;
  }

  /**
   * Records the server's time, in microseconds, from a reply that has just arrived. It keeps the previous reading if that
   * had a shorter round trip and is recent, unless force says that it has proved wrong.
   */
  learnTime(sent: number, serverTime: number, force = false): void {
    const answered = now();
    const better = answered - sent <= this.#roundTrip || answered - this.#answeredAt > READING_LIFE;
    if (!force && !better) return;
    this.#serverTime = serverTime;
    this.#answeredAt = answered;
    this.#roundTrip = answered - sent;
  }

  /**
   * Converts the local time `end` to microseconds on the server's clock. The result is never late, and at most a round trip
   * early.
   */
  deadline(end: number): number {
    return this.#serverTime + Math.floor((end - this.#answeredAt) * 1000);
  }
}
