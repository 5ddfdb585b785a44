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

// On Linux, the monotonic clock stops during system suspend. The uptime keeps running, but is coarse. Reading it opens a
// file, so it is cached while Date.now() is unchanged, which a suspend always changes. The cache also expires after one
// monotonic millisecond, in case the date is faked or was set back.
function uptime(awake: number): number {
  if (process.platform !== "linux") return 0;
  const date = Date.now();
  const fresh = date === lastReading.date && Math.abs(awake - lastReading.awake) < 1;
  if (!fresh) lastReading = { awake, date, up: os.uptime() * 1000 || 0 }; // A mock of os gives NaN, which would end no wait.
  return lastReading.up;
}

/** Shortens ms by a random amount of up to a quarter, so that clients don't send their requests simultaneously. */
export function jitter(ms: number): number {
  return ms * (1 - Math.random() / 4);
}

export function clamp(ms: number, least: number, most: number): number {
  return Math.min(Math.max(ms, least), most);
}
