// What a multi does with its earlier leases while it acquires the later ones.
import assert from "node:assert/strict";
import { test } from "node:test";

import { LockLostError, MemoryClient } from "pawlock";

import { acquireAll } from "./internals.mjs";
import { stage, times } from "./stage.mjs";

test("the checks per key do not grow with the keys", async () => {
  const checksPerKey = async (keys) => {
    let checks = 0;
    await acquireAll(times(keys, () => async () => ({ onLoss() {}, check: () => checks++, countRun() {} })), 0);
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

test("a close during the wait for a later lock leaves a once job due", async (t) => {
  const s = stage(t);
  const outcome = s.outcome(s.client.multi([s.client.once("a", 3_600_000), s.client.mutex("b")]).run(assert.fail));
  await s.pass();
  await s.answer(200);
  s.status = 200;
  await s.client.close();
  assert.deepEqual([await outcome, retriesOf(s), s.warnings], [["PawlError", 0], [true], []]);
});

test("a close before the multi has received the lease of a once job leaves that job due", async (t) => {
  const s = stage(t, { observer: { acquired: () => void s.client.close() } });
  s.status = 200;
  const outcome = await s.outcome(s.client.multi([s.client.once("a", 3_600_000)]).run(assert.fail));
  await s.client.close();
  assert.deepEqual([outcome, retriesOf(s)], [["PawlError", 0], [true]]);
});

test("the signal of a multi throws its own reason, although a lock that sorts earlier is lost later", async () => {
  const client = new MemoryClient();
  const { signal, lease } = await client.multi([client.mutex("a"), client.mutex("b")]).acquire();
  await client.lose("b");
  await client.lose("a");
  assert.equal(signal.reason, lease("b").signal.reason);
  await assert.rejects(client.mutex("c", { signal }).acquire(), (error) => error === signal.reason);
});

/** Returns for each release whether it has left a once job due. */
function retriesOf(s) {
  return s.sent.filter(({ op }) => op === "release").map(({ retry }) => retry);
}

test("a multi starts over after its own loss, even if an observer has replaced the lease's signal", async () => {
  let attempts = 0;
  const take = async () => {
    const isLost = ++attempts === 1;
    const check = () => {
      if (isLost) throw new LockLostError("lost");
    };
    return { onLoss() {}, check, countRun() {}, release() {} };
  };
  await acquireAll([take], Infinity);
  assert.equal(attempts, 2);
});
