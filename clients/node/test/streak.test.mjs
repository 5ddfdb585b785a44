// The rule for hand-overs. Python's tests read the same cases.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { URL } from "node:url";

import { hopeMs, Streak, wantsBlock } from "./internals.mjs";

const { hopes, blocks, usualGrant, streaks } = JSON.parse(readFileSync(new URL("../../testdata/hand-overs.json", import.meta.url), "utf8"));

for (const hope of hopes) {
  test(hope.name, () => assert.equal(hopeMs(hope.waitMs ?? Infinity, hope.callers), hope.hopeMs ?? Infinity));
}

for (const block of blocks) {
  test(block.name, () => assert.equal(wantsBlock(block.wasQueued, block.followers), block.wantsBlock));
}

for (const { name, grant, turnEndsAtMs, steps } of streaks) {
  test(name, () => {
    const { token, block, waitedMs, leftMs, receivedAtMs } = { ...usualGrant, ...grant };
    const streak = new Streak({ token: BigInt(token), block, waited_ms: waitedMs, left_ms: leftMs }, receivedAtMs);
    assert.equal(streak.token, BigInt(token));
    assert.equal(streak.turnEndsAt, turnEndsAtMs);

    for (const { renew, releaseAtMs, heir } of steps) {
      if (renew) {
        streak.end();
        continue;
      }

      assert.equal(streak.mayHandOver(releaseAtMs), heir !== null, `at ${releaseAtMs} ms`);
      if (heir === null) continue;
      streak.handedOver();
      assert.equal(streak.token, BigInt(heir));
    }
  });
}
