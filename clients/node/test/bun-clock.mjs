// The clock of a lease on the real clocks of Bun, whose os.uptime() has whole seconds. If that clock stalls, a lease outlasts
// its lock. If it jumps ahead, a healthy lease is lost.
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import os from "node:os";
import { performance } from "node:perf_hooks";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";

const TOLERANCE = 25; // /proc/uptime has hundredths of a second.
const fs = createRequire(import.meta.url)("node:fs");
const real = { readFileSync: fs.readFileSync, processUptime: process.uptime.bind(process), systemUptime: os.uptime };
const readFile = () => real.readFileSync("/proc/uptime", "latin1");
const fail = () => assert.fail("the file can't be read");

// The package saves these functions when it is imported.
let readUptime = readFile;
let heldBack = 0;
fs.readFileSync = (path, ...rest) => (path === "/proc/uptime" ? readUptime() : real.readFileSync(path, ...rest));
process.uptime = () => real.processUptime() - heldBack / 1000;
const { stopwatch } = await import("./internals.mjs");

/** Brackets a reading with the true time, so that a pause of this process fails no comparison. */
function read(elapsed) {
  return { before: performance.now(), ms: elapsed(), after: performance.now() };
}

/** Returns a stopwatch that has kept the true time through a step of os.uptime(). */
async function steadyStopwatch(name) {
  const elapsed = stopwatch();
  let last = read(elapsed);
  for (let i = 0; i < 12; i++) {
    await sleep(95);
    const next = read(elapsed);
    const counted = next.ms - last.ms;
    const [least, most] = [next.before - last.after - TOLERANCE, next.after - last.before + TOLERANCE];
    assert.ok(counted >= least && counted <= most, `${name}: got ${counted} ms, want ${least} to ${most}`);
    last = next;
  }
  return elapsed;
}

{
  const elapsed = await steadyStopwatch("a readable file");
  const before = elapsed();
  await sleep(300);
  heldBack = 300; // The machine was suspended meanwhile.
  assert.ok(elapsed() - before >= 300 - TOLERANCE, "a short suspend was missed");
}

let reads = 0;
readUptime = () => (++reads % 2 === 0 ? fail() : readFile());
await sleep(5); // The last reading is no longer cached.
await steadyStopwatch("a file that is unreadable at times");

for (const [name, unreadable] of [["a hidden file", fail], ["an empty file", () => ""]]) {
  readUptime = unreadable;
  os.uptime = real.systemUptime;
  await sleep(5);
  const elapsed = await steadyStopwatch(name);
  const before = elapsed();
  os.uptime = () => real.systemUptime() + 60;
  await sleep(5);
  assert.ok(elapsed() - before >= 60_000, `${name}: a long suspend was missed`);
}
process.stdout.write("done\n");
