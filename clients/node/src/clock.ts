import os from "node:os";

import { now } from "./timers.js";

/** Returns the milliseconds since it was started. */
export type Stopwatch = () => number;

/** Starts a stopwatch that keeps running during system suspend, as the TTL in the store does. */
export function stopwatch(): Stopwatch {
  const started = now();
  const up = uptime(started);
  return () => {
    const awake = now();
    return Math.max(awake - started, uptime(awake) - up);
  };
}

let lastReading = { awake: NaN, date: NaN, up: 0 };

// Returns the system uptime in milliseconds on Linux, where the monotonic clock stops during system suspend. The uptime
// keeps running, but has a low resolution. os.uptime() opens a file, so its result is cached until Date.now() changes, as it
// does across any suspend. In case Date is mocked or was set back, the cache also expires after one millisecond on the
// monotonic clock.
function uptime(awake: number): number {
  if (process.platform !== "linux") return 0;
  const date = Date.now();
  const fresh = date === lastReading.date && Math.abs(awake - lastReading.awake) < 1;
  // If a test mocks node:os, the uptime may be NaN. Use 0, because a stopwatch that returns NaN never reaches a deadline.
  if (!fresh) lastReading = { awake, date, up: os.uptime() * 1000 || 0 };
  return lastReading.up;
}

/** Shortens ms by a random amount of up to a quarter, so that clients don't send their requests simultaneously. */
export function jitter(ms: number): number {
  return ms * (1 - Math.random() / 4);
}

export function clamp(ms: number, least: number, most: number): number {
  return Math.min(Math.max(ms, least), most);
}
