// The times of the Redis store, on a virtual clock. test/clients has the tests with a server.
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { EventEmitter } from "node:events";
import { test } from "node:test";

import { Contact, ioredisSentinel, packageTimers, RedisStore, ServerState } from "./internals.mjs";

function virtualClock(t) {
  const clock = { now: 0 };
  t.mock.method(packageTimers, "now", () => clock.now);
  return clock;
}

test("a deadline is on the server's clock, and counts from the reply", (t) => {
  const [clock, server] = [virtualClock(t), new ServerState()];
  clock.now = 100;
  server.learnTime(60, 7_000_000);
  assert.equal(server.deadline(600), 7_500_000);
});

test("a reading gives way to a more exact one, to a forced one, and to any after ten seconds", (t) => {
  const [clock, server] = [virtualClock(t), new ServerState()];
  for (const [now, roundTrip, time, force, want] of [
    [100, 40, 1e6, false, 1e6], [200, 41, 2e6, false, 1.1e6], [300, 39, 3e6, false, 3e6], [400, 90, 4e6, true, 4e6], [10_401, 500, 5e6, false, 5e6],
  ]) {
    clock.now = now;
    server.learnTime(now - roundTrip, time, force);
    assert.equal(server.deadline(now), want);
  }
});

test("a check counts for a minute", (t) => {
  const [clock, server] = [virtualClock(t), new ServerState()];
  assert.ok(!server.checked);
  server.notePassedCheck(0, false);
  clock.now = 59_999;
  assert.ok(server.checked);
  clock.now = 60_000;
  assert.ok(!server.checked);
});

test("a renewal waits for a third of the TTL, and for five seconds at most", async (t) => {
  virtualClock(t);
  const timeouts = t.mock.method(packageTimers, "responseTimeout", () => () => {});
  const dial = () => ({ opened: Promise.resolve(), send: async () => 1_790_000_000_000_000, close() {} });
  const store = new RedisStore({ dial }, { prefix: "lock:" });
  for (const [ttl, want] of [[3000, 1000], [30_000, 5000]]) {
    const fields = { k: "k", i: `me/${"0".repeat(32)}.1`, w: 1, c: 1, t: ttl * 1e6, g: 1, f: 1 };
    await store.renew({ handle: `pawl1.${Buffer.from(JSON.stringify(fields)).toString("base64url")}` }, { key: "k", timeoutMs: 60_000, contact: new Contact() });
    assert.equal(timeouts.mock.calls.at(-1).arguments[1], want);
  }
});

test("a timeout lasts its time in an idle process, and its turns in a busy one", async (t) => {
  const clock = virtualClock(t);
  const pending = [];
  t.mock.method(packageTimers, "setTimeout", (fire, ms) => pending.push({ fire, ms }));
  for (const [step, want] of [[0, 5000], [400, 5000], [3000, 30_000]]) {
    clock.now = 0;
    const expired = new Promise((resolve) => packageTimers.responseTimeout(resolve, 5000, { turns: 10 }));
    for (let timer; (timer = pending.pop()); timer.fire()) clock.now += Math.max(timer.ms, step);
    await expired;
    assert.equal(clock.now, want);
  }
});

test("a Sentinel dial needs one watched sentinel that still names its master", async () => {
  const fake = (fields) => Object.assign(new EventEmitter(), { async subscribe() {}, async ping() {} }, fields);
  const dial = (dialled, watched) => {
    const connector = { connectToSentinel: ({ master }) => fake({ sentinel: async () => [master, "6379"] }) };
    const client = fake({
      connector, options: {}, duplicate: () => client,
      async connect() {
        connector.connectToSentinel({ master: dialled });
        connector.failoverDetector = { sentinels: watched.map((master) => ({ client: connector.connectToSentinel({ master }, {}) })) };
        client.emit("connect");
      },
    });
    return ioredisSentinel(client).dial(assert.fail, assert.fail, 0).opened;
  };
  await dial("redis-0", ["10.0.0.1", "redis-0"]);
  await assert.rejects(dial("redis-0", ["10.0.0.2", "redis-1"]), /the master has changed/);
});
