// The rule for when a lease is valid.
import assert from "node:assert/strict";
import { test } from "node:test";

import { Term } from "./internals.mjs";

test("a lease expires a tenth before its lock, and at most a second before it", () => {
  assert.equal(new Term(50, 1000, Infinity).expiry, 950);
  assert.equal(new Term(50, 30_000, Infinity).expiry, 29_050);
});

for (const [name, maxHoldMs, deadline, reason] of [
  ["the expiry comes first", 901, 950, "expired"],
  ["the maximum hold comes first", 899, 949, "max-hold"],
  ["both come together", 900, 950, "max-hold"],
]) {
  test(`a loss is due exactly at the deadline if ${name}`, () => {
    const term = new Term(50, 1000, maxHoldMs);
    assert.deepEqual([term.dueLoss(deadline - 1), term.dueLoss(deadline), term.dueLoss(5000)], [undefined, reason, reason]);
  });
}

test("a renewal counts from when it was sent, and never shortens the lease", () => {
  const term = new Term(0, 1000, Infinity);
  assert.deepEqual([term.extend(300, 1000), term.expiry], [true, 1200]);
  assert.deepEqual([term.extend(300, 1000), term.expiry], [false, 1200]);
  assert.deepEqual([term.extend(200, 1000), term.expiry], [false, 1200]);
});

test("a renewal does not extend the maximum hold", () => {
  const term = new Term(0, 1000, 1000);
  term.extend(300, 1000);
  assert.deepEqual([term.deadline, term.dueLoss(1000)], [1000, "max-hold"]);
});

test("only the first loss counts, and no renewal revives the lease", () => {
  const term = new Term(0, 1000, Infinity);
  const first = new Error("first");
  assert.deepEqual([term.lose("forced", first), term.lose("closed", new Error("second"))], [true, false]);
  assert.deepEqual([term.extend(300, 1000), term.expiry], [false, 900]);
  assert.deepEqual([term.dueLoss(900), term.lossReason, term.lossError], [undefined, "forced", first]);
});
