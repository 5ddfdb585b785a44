// The clock of a lease, where the system's uptime has whole seconds. bun-clock.mjs tests the real clocks of Bun.
import assert from "node:assert/strict";
import os from "node:os";
import process, { platform } from "node:process";
import { test } from "node:test";

import { packageTimers, stopwatch } from "./internals.mjs";
import { stage, times } from "./stage.mjs";

const BOOTED = 1_000_000;

/** Runs play on a virtual clock. s.slept is the time in suspend, and s.resolution that of the uptime. */
function testClock(name, play) {
  test(name, { skip: platform !== "linux" }, (t) => {
    const s = Object.assign(stage(t), { slept: 0, resolution: 1000 });
    s.uptime = () => (Math.floor((BOOTED + s.now + s.slept) / s.resolution) * s.resolution) / 1000;
    os.uptime.mock.mockImplementation(s.uptime);
    let date = 0;
    Date.now.mock.mockImplementation(() => ++date); // No reading of the uptime is cached.
    return play(s);
  });
}

testClock("a healthy lease of one second outlasts a step of the uptime", async (s) => {
  s.now = 990;
  const acquired = s.client.mutex("k", { ttlMs: 1000 }).acquire();
  await s.pass();
  s.open[0].answer(200, { token: 7, left_ms: 1000, waited_ms: 0, handle: "h" });
  const lease = await acquired;
  await s.pass(20);
  lease.check();
});

testClock("a lease that is renewed just after a step of the uptime ends before its lock", async (s) => {
  s.now = 990;
  s.status = 200;
  const lease = await s.client.mutex("k", { autoRenew: false }).acquire();
  s.now = 1000;
  await lease.renew();
  s.now += 28_999;
  lease.check();
  s.now += 1;
  assert.equal(lease.signal.aborted, true);
});

testClock("without a suspend, a stopwatch follows the monotonic clock", (s) => {
  for (const start of [0, 10, 500, 999]) {
    s.now = start;
    const elapsed = stopwatch();
    for (const ms of times(300, (i) => i * 7)) {
      s.now = start + ms;
      assert.equal(elapsed(), ms);
    }
  }
});

testClock("each suspend of three seconds counts in full, and with less than three more", (s) => {
  for (const start of times(10, (i) => i * 111)) {
    s.now = start;
    const elapsed = stopwatch();
    for (const slept of times(10, (i) => 3000 + i * 111)) {
      s.now += 370;
      const before = elapsed();
      s.slept += slept;
      const counted = elapsed() - before;
      assert.ok(counted >= slept && counted < slept + 3000, `got ${counted} ms for a suspend of ${slept} ms`);
      s.now += 20;
      assert.equal(elapsed() - before, counted + 20);
    }
  }
});

testClock("a suspend of two seconds counts, if the uptime was lagging before it", (s) => {
  const elapsed = stopwatch();
  s.now = 990;
  elapsed();
  s.slept = 2000;
  assert.ok(elapsed() >= 2990);
});

testClock("on macOS, the uptime counts only under Bun", (s) => {
  const countedSuspend = () => {
    const elapsed = stopwatch();
    s.slept += 60_000;
    return elapsed();
  };
  Object.defineProperty(process, "platform", { value: "darwin" });
  try {
    assert.equal(countedSuspend(), 0);
    process.versions.bun = "1.4.0";
    assert.ok(countedSuspend() >= 60_000);
  } finally {
    delete process.versions.bun;
    Object.defineProperty(process, "platform", { value: "linux" });
  }
});

testClock("a pause between reading the two clocks is not a suspend", (s) => {
  const elapsed = stopwatch();
  os.uptime.mock.mockImplementationOnce(() => {
    s.now += 3000;
    return s.uptime();
  });
  elapsed();
  assert.equal(elapsed(), 3000);
});

testClock("a monotonic clock that fake timers set back is not a suspend", (s) => {
  s.now = 5000;
  const elapsed = stopwatch();
  packageTimers.now.mock.mockImplementation(() => 0);
  assert.equal(elapsed(), 0);
  packageTimers.now.mock.mockImplementation(() => s.now);
  assert.equal(elapsed(), 0);
});

testClock("a precise uptime that starts on a whole second measures a short suspend", (s) => {
  s.resolution = 125;
  const elapsed = stopwatch();
  s.slept = 250;
  assert.equal(elapsed(), 250);
  s.slept = 1000;
  assert.equal(elapsed(), 1000);
});

testClock("a stopwatch does not go back if only some readings of the uptime are rounded down", (s) => {
  s.now = 750;
  const elapsed = stopwatch();
  s.resolution = 125;
  s.now += 125;
  const before = elapsed();
  s.resolution = 1000;
  s.now += 100;
  assert.equal(elapsed() - before, 100);
});

testClock("a stopwatch does not go back if a reading of the uptime is rounded down after a suspend", (s) => {
  s.resolution = 125;
  s.now = 125;
  const elapsed = stopwatch();
  s.slept = 1750;
  const before = elapsed();
  s.resolution = 1000;
  s.now += 100;
  assert.equal(elapsed() - before, 100);
});
