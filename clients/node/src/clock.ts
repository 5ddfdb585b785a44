import os from "node:os";

import { now } from "./timers.js";

/** Returns the milliseconds since it was started. */
export type Stopwatch = () => number;

/** Starts a stopwatch that goes on while the machine is suspended, as the TTL in the store does. */
export function stopwatch(): Stopwatch {
  const started = now();
  const up = uptime(started);
  return () => {
    const awake = now();
    return Math.max(awake - started, uptime(awake) - up);
  };
}

let lastReading = { awake: NaN, date: NaN, up: 0 };

// On Linux, the monotonic clock leaves out a suspension. The uptime has it, but is coarse.
// It comes from a file, so a reading is used again for up to a millisecond. A suspension moves the date,
// which ends that at once. The monotonic clock ends it if the date is faked or was set back.
function uptime(awake: number): number {
  if (process.platform !== "linux") return 0;
  const date = Date.now();
  const fresh = date === lastReading.date && Math.abs(awake - lastReading.awake) < 1;
  if (!fresh) lastReading = { awake, date, up: os.uptime() * 1000 };
  return lastReading.up;
}

/** Returns up to a quarter less than ms, so that clients don't keep step. */
export function jitter(ms: number): number {
  return ms * (1 - Math.random() / 4);
}

export function clamp(ms: number, least: number, most: number): number {
  return Math.min(Math.max(ms, least), most);
}
