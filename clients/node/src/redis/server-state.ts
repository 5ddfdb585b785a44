import { now } from "../timers.js";

const READING_LIFE = 10_000; // Clocks drift, and are set.
const CHECK_LIFE = 60_000; // Settings change while clients run.

/** What one connection knows of one server. See redis/clock.go. */
export class ServerState {
  /** The server's maxmemory-policy lets it evict keys. */
  evicts = false;
  /** When rights.lua last found the server and the user fit for locks. */
  checkedAt = -Infinity;
  /** The call of rights.lua that is in flight. It never rejects. */
  checking?: Promise<unknown>;
  #serverTime = 0;
  #answeredAt = -Infinity;
  #roundTrip = 0;

  get checked(): boolean {
    return now() - this.checkedAt < CHECK_LIFE;
  }

  /** Notes the server's time, in microseconds, in a reply that has just come. With force, the last reading has proved wrong. */
  learnTime(sent: number, serverTime: number, force = false): void {
    const answered = now();
    const better = answered - sent <= this.#roundTrip || answered - this.#answeredAt > READING_LIFE;
    if (!force && !better) return;
    this.#serverTime = serverTime;
    this.#answeredAt = answered;
    this.#roundTrip = answered - sent;
  }

  /** Returns end in microseconds of the server's clock. It is never late, and early by at most a round trip. */
  deadline(end: number): number {
    return this.#serverTime + Math.floor((end - this.#answeredAt) * 1000);
  }
}
