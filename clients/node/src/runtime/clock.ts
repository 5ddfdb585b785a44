import { readFileSync } from "node:fs";
import os from "node:os";

import { now } from "./timers.js";

/** Returns the milliseconds since it was started. */
export type Stopwatch = () => number;

// If an uptime in whole seconds gains more than this on the monotonic clock, rounding can't explain it: the system was
// suspended.
const SURE_SUSPEND = 1100;

/**
 * Starts a stopwatch that keeps running during system suspend, as the TTL in the store does.
 *
 * It must never stall or go back, because a lease counts from its reading at the last renewal, and would then outlast its
 * lock. If it jumps ahead, a lease only ends early.
 */
export function stopwatch(): Stopwatch {
  const started = now();
  const uptimeAtStart = uptime(started);
  // Under Deno, or if /proc/uptime can't be read, the uptime is always in whole seconds. Otherwise that happens by chance,
  // in one reading of a hundred.
  let onlyWholeSeconds = uptimeAtStart > 0 && uptimeAtStart % 1000 === 0;
  let leastLead = 0; // the uptime's smallest lead over the monotonic clock, since the start or the last suspend
  let suspended = 0; // the estimated time spent suspended, which never decreases

  return () => {
    const time = now();
    const awake = time - started;
    const byUptime = uptime(time) - uptimeAtStart;
    if (awake < 0) return byUptime; // Bun's fake timers have set the monotonic clock back, which is not a suspend.

    const lead = byUptime - awake;
    const sureLead = lead - (now() - time); // A pause between reading the two clocks also adds to the lead.
    if (byUptime % 1000 !== 0) onlyWholeSeconds = false;
    if (!onlyWholeSeconds) {
      // While the process is out of file descriptors, individual readings are rounded down to whole seconds. Remember the
      // lead, whether a suspend or a rounded first reading caused it. Otherwise the next rounded reading would set the
      // stopwatch back.
      suspended = Math.max(suspended, sureLead);
      return Math.max(awake + suspended, byUptime);
    }

    // An uptime in whole seconds jumps ahead and then stalls, so it only serves to detect a suspend.
    if (sureLead > leastLead + SURE_SUSPEND) {
      suspended += lead - leastLead + 1000; // Rounding can hide up to a second of the suspend.
      leastLead = lead;
    }
    leastLead = Math.min(leastLead, lead);
    return awake + suspended;
  };
}

let lastReading = { awake: NaN, date: NaN, up: 0 };

// Returns the system uptime in milliseconds where the monotonic clock stops during system suspend: on Linux, and under Bun
// on macOS. The uptime keeps running, but has a low resolution. os.uptime() opens a file, so its result is cached until
// Date.now() changes, as it does across any suspend. In case Date is mocked or was set back, the cache also expires after
// one millisecond on the monotonic clock.
function uptime(awake: number): number {
  const isBunOnMac = process.platform === "darwin" && process.versions.bun !== undefined;
  if (process.platform !== "linux" && !isBunOnMac) return 0;

  const date = Date.now();
  const fresh = date === lastReading.date && Math.abs(awake - lastReading.awake) < 1;
  // If a test mocks node:os, the uptime may be NaN. Use 0, because a stopwatch that returns NaN never reaches a deadline.
  if (!fresh) lastReading = { awake, date, up: uptimeSeconds() * 1000 || 0 };
  return lastReading.up;
}

// Saved at the import, so that a test's later spy on readFileSync gets no calls from here.
const readFileUnderBun = process.versions.bun && process.platform === "linux" ? readFileSync : undefined;

function uptimeSeconds(): number {
  if (!readFileUnderBun) return os.uptime();

  // Bun's os.uptime() rounds up to whole seconds, so read the file that Node reads.
  try {
    const seconds = Number.parseFloat(readFileUnderBun("/proc/uptime", "latin1"));
    if (seconds > 0) return seconds;
  } catch {
    // The file is hidden, or the process is out of file descriptors.
  }
  return os.uptime() - 1; // Round down as Node does, so that one failed read can't advance a stopwatch.
}

/** Shortens ms by a random amount of up to a quarter, so that clients don't send their requests simultaneously. */
export function jitter(ms: number): number {
  return ms * (1 - Math.random() / 4);
}

export function clamp(ms: number, least: number, most: number): number {
  return Math.min(Math.max(ms, least), most);
}
