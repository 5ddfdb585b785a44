// The rules of a job that runs once per interval, as in Go's internal/period. pawl serve applies them itself.

const LEAST_AFTER_GRANT = 6000;

/** Returns how long the store keeps a job's key. A twelfth of the interval is left for a run that starts after its tick. */
export function periodOf(intervalMs: number): number {
  return intervalMs - Math.floor(intervalMs / 12);
}

/**
 * Returns what remains of a period for a call that has waited lateMs for the store before its grant. Otherwise an outage at
 * one tick would cost the next. A part always remains, because other machines may still be retrying the same tick.
 */
export function periodAfterGrant(periodMs: number, lateMs: number): number {
  if (lateMs < periodMs / 100) return periodMs; // The next tick has room for that.

  const least = Math.max(periodMs / 6, Math.min(lateMs, LEAST_AFTER_GRANT));
  return Math.ceil(Math.min(periodMs, Math.max(periodMs - lateMs, least)));
}

/** Reports whether holder is a run that has not finished although the period is over. Other locks have the period 0. */
export function isOverrun(periodMs: number, holder?: { done?: boolean; age_ms?: number }): boolean {
  if (periodMs === 0 || !holder || holder.done) return false;
  return holder.age_ms !== undefined && holder.age_ms >= periodMs;
}
