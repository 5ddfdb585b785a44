// The rule for a release that finds its claim gone.
import assert from "node:assert/strict";
import { test } from "node:test";

import { wasLostBeforeRelease } from "./internals.mjs";

const USUAL = { reason: "expired", repeated: false, earlierMayHaveArrived: false, stillValid: true };

for (const [name, change, wasLost] of [
  ["nothing explains it", {}, true],
  ["an earlier request may have arrived", { earlierMayHaveArrived: true }, false],
  ["the server has seen the release before", { repeated: true }, false],
  ["the lease expired during the release", { stillValid: false }, false],
]) {
  const { reason, repeated, ...circumstances } = { ...USUAL, ...change };

  test(`a missing claim is ${wasLost ? "a" : "no"} loss if ${name}`, () => {
    assert.equal(wasLostBeforeRelease({ reason, repeated }, circumstances), wasLost);
  });

  test(`a forced release is a loss if ${name}`, () => {
    assert.equal(wasLostBeforeRelease({ reason: "forced", repeated }, circumstances), true);
  });
}
