import type { Failures } from "../rules/attempts.js";
import type { Stopwatch } from "../runtime/clock.js";

/** The requests for one key that have failed since the store last responded. The key's waiters in this process share it. */
export class Outage {
  #count = 0;
  #sinceBegan?: Stopwatch;
  #reached = false;
  #message = "";

  get isOngoing(): boolean {
    return this.#count > 0;
  }

  /** The error of the latest failure. */
  get message(): string {
    return this.#message;
  }

  failures(): Failures {
    return { count: this.#count, lastedMs: this.#sinceBegan?.() ?? 0, reached: this.#reached };
  }

  /** Records a failed attempt. `reached` says whether the address has ever responded to its client. */
  noteFailure(message: string, sinceBegan: Stopwatch, reached: boolean): void {
    this.#count++;
    this.#sinceBegan ??= sinceBegan;
    this.#reached ||= reached;
    this.#message = message;
  }

  /** Records that the store has responded. */
  end(): void {
    this.#count = 0;
    this.#sinceBegan = undefined;
    this.#reached = false;
  }
}
