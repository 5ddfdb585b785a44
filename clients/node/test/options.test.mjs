import assert from "node:assert/strict";
import { test } from "node:test";
import { inspect } from "node:util";
import { runInNewContext } from "node:vm";

import { MemoryClient } from "pawlock";

import { stage } from "./stage.mjs";

test("reusing an options object changes no client, lock or multi", async (t) => {
  const [ofClient, ofLock, ofMulti] = [{ label: "first" }, { ttlMs: 60_000 }, { waitMs: 500 }];
  const s = stage(t, ofClient);
  const locks = [s.client.mutex("k", ofLock)];
  const multi = s.client.multi(locks, ofMulti);
  [ofClient.label, ofLock.ttlMs, ofMulti.waitMs, locks[0]] = ["second", 1000, 0, s.client.mutex("other")];
  s.status = 200;
  await multi.run(() => {});
  const { key, label, ttl_ms, wait_ms } = s.sent[0];
  assert.deepEqual({ key, label, ttl_ms, wait_ms }, { key: "k", label: "first", ttl_ms: 60_000, wait_ms: 500 });
});

for (const weight of [0, -1, 1.5, 6, NaN, "2", null]) {
  test(`the weight ${inspect(weight)} of 5 slots is refused`, () => {
    assert.throws(() => new MemoryClient().semaphore("k", 5, { weight }), { name: "RangeError", message: /^weight of 'k' .* from 1 to its slots, which is 5$/ });
  });
}

for (const [due, name] of [[new Date(NaN), "RangeError"], [0, "TypeError"], ["2027-01-09", "TypeError"], [null, "TypeError"]]) {
  test(`the tick ${inspect(due)} is refused`, () => {
    assert.throws(() => new MemoryClient().once("k", 1000, { due }), { name, message: /^due of 'k' is/ });
  });
}

test("a weight and a tick belong to their own kind of lock, and not to a call", async () => {
  const client = new MemoryClient();
  assert.throws(() => client.mutex("k", { weight: 1 }), /unknown option weight/);
  assert.throws(() => client.semaphore("k", 2, { due: new Date() }), /unknown option due: .*weight$/);
  assert.throws(() => client.once("k", 1000, { weight: 1 }), /unknown option weight: .*due$/);
  await assert.rejects(client.semaphore("k", 2).acquire({ weight: 2 }), /unknown option weight/);
  await assert.rejects(client.once("k", 1000).acquire({ due: new Date() }), /unknown option due/);
});

test("a tick may come from another realm, and is read when the lock is created", async () => {
  const hour = 3_600_000;
  const due = runInNewContext(`new Date(Date.now() - ${5 * hour})`);
  const job = new MemoryClient().once("k", 12 * hour, { due });
  due.setTime(Date.now());
  await job.run(() => {});
  assert.equal(Math.round((await job.holders())[0].leftMs / hour), 6);
});

test("a tick is compared with a test's fake date", async (t) => {
  const hour = 3_600_000;
  t.mock.method(Date, "now", () => 5 * hour);
  const job = new MemoryClient().once("k", 12 * hour, { due: new Date(0) });
  await job.run(() => {});
  assert.equal(Math.round((await job.holders())[0].leftMs / hour), 6);
});
