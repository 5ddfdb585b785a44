import { now } from "../runtime/timers.js";

const READING_LIFE = 10_000; // A reading of the server's clock gets old, because clocks drift and are adjusted.
export const CHECK_LIFE = 60_000; // The check is repeated, because settings change while clients run.

/** What one connection knows of one server. See redis/clock.go. */
export class ServerState {
  #evicts = false;
  #checkedAt = -Infinity;
  #checking?: Promise<unknown>;
  #serverTime = 0;
  #answeredAt = -Infinity;
  #roundTrip = 0;

  /** The server's maxmemory-policy lets it evict keys. */
  get evicts(): boolean {
    return this.#evicts;
  }

  /** rights.lua has recently found that the server and the user's permissions support locks. */
  get checked(): boolean {
    return now() - this.#checkedAt < CHECK_LIFE;
  }

  /** The call of rights.lua that is in flight. It never rejects. */
  get checking(): Promise<unknown> | undefined {
    return this.#checking;
  }

  /** Lets concurrent acquires wait for check, unless they already wait for another. */
  shareCheck(check: Promise<unknown>): void {
    this.#checking ??= check.catch(() => undefined).finally(() => (this.#checking = undefined));
  }

  notePassedCheck(sent: number, evicts: boolean): void {
    this.#checkedAt = sent;
    this.#evicts = evicts;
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
