// Decides how much of a wait limit a pause of Redis gives back. Times are milliseconds on one clock.
//
// Python has the same rule, and Go's is in internal/retry.

/** Even a try waits for a shorter pause. A longer one counts against a wait limit, because a request handler must answer soon. */
export const SHORT_PAUSE = 3000;
/** The longest time between the known end of a pause and a refusal that still belongs to it. */
const SAME_PAUSE = 2000;

/**
 * The latest default pause that has refused a client's requests. All callers share it, because those that queue in the
 * process never see the refusal.
 */
export class LastPause {
  #began = -Infinity;
  #until = -Infinity;

  /** Records a pause that refused a request at `began`, and is known to last until `until`. */
  note(began: number, until: number): void {
    const isNew = began > this.#until + SAME_PAUSE;
    this.#began = isNew ? began : Math.min(this.#began, began);
    this.#until = Math.max(this.#until, until);
  }

  /** Returns how much of a short pause lies between since and now. */
  owed(since: number, now: number): number {
    if (this.#until - this.#began >= SHORT_PAUSE) return 0;
    return Math.max(Math.min(this.#until, now) - Math.max(this.#began, since), 0);
  }
}
