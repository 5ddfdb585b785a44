// How a multi checks its earlier leases while it acquires the later ones.
import assert from "node:assert/strict";
import { test } from "node:test";

import { acquireAll } from "./internals.mjs";
import { stage, times } from "./stage.mjs";

test("the checks per key do not grow with the keys", async () => {
  const checksPerKey = async (keys) => {
    let checks = 0;
    await acquireAll(times(keys, () => async () => ({ signal: new AbortController().signal, check: () => checks++ })), 0);
    return checks / keys;
  };
  assert.equal(await checksPerKey(4), await checksPerKey(40));
});

for (const [short, timersFire, tried] of [["b", true, 3], ["a", false, 3], ["b", false, 4]]) {
  test(`the expiry of ${short} is found after ${tried} keys, ${timersFire ? "with" : "without"} its timer`, async (t) => {
    const s = stage(t);
    const locks = [..."abcd"].map((key) => s.client.mutex(key, { maxHoldMs: key === short ? 100 : 3_600_000 }));
    const outcome = s.outcome(s.client.multi(locks, { waitMs: 0 }).acquire());
    await s.pass();
    await s.answer(200);
    await s.answer(200);
    if (timersFire) await s.pass(200);
    else s.now += 200;
    s.status = 200;
    s.open[0].answer(200);
    assert.deepEqual([await outcome, s.sent.filter((r) => r.op === "acquire").length], [["LockLostError", 200], tried]);
  });
}
