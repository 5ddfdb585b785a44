// The idle timeout of a Redis connection and the pause of a waiter, on a virtual clock.
import assert from "node:assert/strict";
import { test } from "node:test";

import { Alarm, Link, packageTimers, Wakeups } from "./internals.mjs";
import { stage } from "./stage.mjs";

test("a connection closes 30 seconds after its last request", async (t) => {
  const s = stage(t);
  packageTimers.setInterval.mock.mockImplementation(() => ({ unref() {} }));
  const closedAt = [];
  const link = new Link({ dial: () => ({ opened: Promise.resolve(), async send() {}, close: () => closedAt.push(s.now) }) }, assert.fail, 0);
  for (let i = 0; i < 3; i++) {
    await s.pass(20_000);
    await link.send("evalsha", []);
  }
  await s.pass(60_000);
  assert.deepEqual(closedAt, [90_000]);
});

test("a waiter far from the front retries immediately only while expired claims remain", async (t) => {
  const s = stage(t);
  const woken = [];
  for (const left_ms of [-1, 0, 1]) {
    void new Wakeups({ dialSubscriber() {} }).wait(new Alarm(), { place: 1000, holder: { left_ms } }, 60_000).then(() => woken.push(left_ms));
  }
  await s.pass(100);
  assert.deepEqual(woken, [0]);
});
