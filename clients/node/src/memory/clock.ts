// The clock of the memory store. Like that of a server, it ignores the fake timers of a test.
import os from "node:os";
import { performance } from "node:perf_hooks";

import { now } from "../timers.js";

const UPTIME_RESOLUTION = 1000;

/** Returns the Unix time in milliseconds. It never goes backwards. */
export const storeTime: () => number = process.versions.bun ? clockWithoutJumps() : plainClock();

function plainClock(): () => number {
  const origin = performance.timeOrigin + performance.now() - now();
  return () => origin + now();
}

/** Bun's fake timers move every clock but the system's coarse uptime. A step that the uptime contradicts is fake. */
function clockWithoutJumps(): () => number {
  let time = performance.timeOrigin + performance.now();
  let last = { reading: now(), uptime: os.uptime() * 1000 };
  return () => {
    const current = { reading: now(), uptime: os.uptime() * 1000 };
    const step = current.reading - last.reading;
    const coarseStep = current.uptime - last.uptime;
    time += step >= 0 && step <= coarseStep + UPTIME_RESOLUTION ? step : coarseStep;
    last = current;
    return time;
  };
}
