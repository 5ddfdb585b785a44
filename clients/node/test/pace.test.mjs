// The rule for when a lease is renewed.
import assert from "node:assert/strict";
import { test } from "node:test";

import { Pace } from "./internals.mjs";

const GRANT = { left_ms: 13_000 }; // 12 s of it are usable.
const exact = (ms) => ms;
const halved = (ms) => ms / 2;

test("a renewal is due after a third of the usable time", () => {
  const pace = new Pace(50, GRANT, true, exact);
  assert.equal(pace.dueAt, 4050);
  pace.renewed(4100, GRANT);
  assert.equal(pace.dueAt, 8100);
});

test("a store can ask for earlier renewals", () => {
  const pace = new Pace(0, { ...GRANT, renew_within_ms: 1000 }, true, exact);
  assert.equal(pace.dueAt, 1000);
  pace.renewed(1000, { ...GRANT, renew_within_ms: 500 });
  assert.equal(pace.dueAt, 1500);
});

test("a renewal without a response is followed by another after a sixth", () => {
  const pace = new Pace(0, GRANT, true, exact);
  pace.began(4000);
  assert.equal(pace.dueAt, 6000);
});

test("a failure is retried after a twentieth, and delays no renewal", () => {
  const pace = new Pace(0, GRANT, true, exact);
  pace.failed(1000, "refused");
  assert.deepEqual([pace.dueAt, pace.lastFailure], [1600, "refused"]);
  pace.failed(1500, "reset");
  assert.deepEqual([pace.dueAt, pace.lastFailure], [1600, "reset"]);
  pace.renewed(1600, GRANT);
  assert.equal(pace.lastFailure, undefined);
});

test("the pauses after a renewal and after a failure have jitter", () => {
  const pace = new Pace(0, GRANT, true, halved);
  pace.renewed(1000, GRANT);
  assert.equal(pace.dueAt, 3000);
  pace.failed(1000, "refused");
  assert.equal(pace.dueAt, 1300);
});

test("a long lease retries within five seconds, and waits at most a minute for a response", () => {
  const pace = new Pace(0, { left_ms: 3_600_000 }, true, exact);
  pace.failed(0, "refused");
  assert.deepEqual([pace.dueAt, pace.automaticTimeout(), pace.manualTimeout(3_000_000)], [5000, 60_000, 60_000]);
});

test("a manual renewal may take most of the time that is left, and at least a sixth of the usable time", () => {
  const pace = new Pace(0, GRANT, false, exact);
  assert.deepEqual([pace.manualTimeout(10_000), pace.manualTimeout(100)], [8000, 2000]);
});

test("no renewal is due if the holder renews by hand", () => {
  const pace = new Pace(0, GRANT, false, exact);
  pace.failed(1000, "refused");
  assert.equal(pace.dueAt, Infinity);
});
