import { now } from "../runtime/timers.js";

const WARN_EVERY = 60_000;
/** The longest time between two failures that belong together. The store may have been well in between. */
const LONGEST_GAP = 60_000;

/**
 * A client's warnings about its store: at most one a minute, and a line when their outage ends. A line for each change of state
 * would flood the log when a store flaps. Go has the same rule in internal/outage.
 *
 * Only an answered acquire ends an outage, because renewals and releases succeed during a pause of Redis.
 */
export class OutageLog {
  #failingSince = Infinity;
  #lastFailedAt = -Infinity;
  #quietUntil = -Infinity;
  /** The outage that has had a warning, and has not ended. It has a key if other keys got responses meanwhile. */
  #reported?: { key: string | undefined };

  constructor(private readonly storeName: string) {}

  /** Records an acquire request that has been failing for tookMs, and returns for how long all of them have failed. */
  noteFailure(tookMs: number): number {
    const time = now();
    const began = time - tookMs;
    const isNew = began - this.#lastFailedAt > LONGEST_GAP;

    this.#failingSince = isNew ? began : Math.min(this.#failingSince, began);
    this.#lastFailedAt = time;
    return time - this.#failingSince;
  }

  /** Records that the store has granted key, or has said that it is held. */
  noteAnswer(key: string): void {
    this.#failingSince = Infinity;
    if (!this.#reported) return;

    const isAnotherKey = this.#reported.key !== undefined && this.#reported.key !== key;
    const isStillFailing = now() - this.#lastFailedAt <= LONGEST_GAP;
    if (isAnotherKey && isStillFailing) return;

    this.#reported = undefined;
    process.emitWarning(`${this.storeName} grants locks again`, "PawlWarning");
  }

  /** Warns that a caller keeps waiting after error. Pass onlyKey if other keys get responses. */
  warnOfWait(error: Error, onlyKey?: string): void {
    this.#warn(`still waiting for ${this.storeName}: ${error.message}`, onlyKey);
  }

  /** Warns that a caller gets error. */
  warnOfFailure(error: Error, onlyKey?: string): void {
    this.#warn(`${this.storeName} grants no locks: ${error.message}`, onlyKey);
  }

  #warn(message: string, onlyKey: string | undefined): void {
    const time = now();
    if (time < this.#quietUntil) return;

    this.#quietUntil = time + WARN_EVERY;
    this.#reported = { key: onlyKey };
    process.emitWarning(message, "PawlWarning");
  }
}
