// The rules of a job that runs once per interval, as in Go's internal/period. pawl serve applies them itself.
import type { Shown } from "./store.js";

/** Returns how long the store keeps a job's key. A twelfth of the interval is left for a run that starts after its tick. */
export function periodOf(intervalMs: number): number {
  return intervalMs - Math.floor(intervalMs / 12);
}

/** Reports whether holder is a run that has not finished although the period is over. Other locks have the period 0. */
export function isOverrun(periodMs: number, holder?: Shown): boolean {
  if (periodMs === 0 || !holder || holder.done) return false;
  return holder.age_ms !== undefined && holder.age_ms >= periodMs;
}
