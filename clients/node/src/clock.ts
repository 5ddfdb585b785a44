import os from "node:os";

import { now } from "./timers.js";

/** Returns the milliseconds since it was started. */
export type Stopwatch = () => number;

/** Starts a stopwatch that goes on while the machine is suspended, as the TTL in the store does. */
export function stopwatch(): Stopwatch {
  const [awake, up] = [now(), uptime()];
  return () => Math.max(now() - awake, uptime() - up);
}

// On Linux, the monotonic clock leaves out a suspension. The uptime has it, but is coarse.
function uptime(): number {
  return process.platform === "linux" ? os.uptime() * 1000 : 0;
}

/** Returns up to a quarter less than ms, so that clients don't keep step. */
export function jitter(ms: number): number {
  return ms * (1 - Math.random() / 4);
}

export function clamp(ms: number, least: number, most: number): number {
  return Math.min(Math.max(ms, least), most);
}
