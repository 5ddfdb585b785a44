// The warning of a client that waits during an outage, on a virtual clock.
import assert from "node:assert/strict";
import { test } from "node:test";

import { decode, storeName } from "./internals.mjs";
import { stage, times } from "./stage.mjs";

test("a crowd warns once in each outage, after five seconds, and keeps waiting", async (t) => {
  const s = stage(t);
  for (let outage = 0; outage < 2; outage++) {
    s.status = 503;
    const calls = times(6, (i) => s.client.mutex(`k${i % 3}`).acquire());
    await s.pass(4999);
    assert.equal(s.warnings.length, outage);
    await s.pass(1001);
    assert.ok(s.warnings[outage].startsWith(`still waiting for ${s.url}: acquire "k`));
    await s.pass(60_000);
    s.status = 200;
    await s.pass(1000);
    await Promise.all(calls);
    assert.equal(s.warnings.length, outage + 1);
  }
});

test("a store that has failed during a whole long wait causes a warning at once", async (t) => {
  const s = stage(t);
  s.client.mutex("k").acquire();
  await s.pass(10_000);
  await s.answer(502);
  assert.equal(s.warnings.length, 1);
});

test("quick restarts of the server during a long wait cause no warning", async (t) => {
  const s = stage(t);
  s.client.mutex("k").acquire();
  for (const status of [503, 423, 503, 423]) await s.pass(9000).then(() => s.answer(status));
  assert.deepEqual(s.warnings, []);
});

test("a call that gives up does not warn", async (t) => {
  const s = stage(t);
  s.status = 503;
  const calls = [0, 5000].map((waitMs) => s.outcome(s.client.mutex("k").acquire({ waitMs })));
  await s.pass(10_000);
  assert.deepEqual([await Promise.all(calls), s.warnings], [times(2, () => ["UnavailableError", 5000]), []]);
});

test("a waiter warns once, although other keys get responses", async (t) => {
  const s = stage(t);
  for (const key of ["down", "up"]) s.client.mutex(key).acquire();
  for (let second = 0; second < 20; second++) {
    await s.pass(1000);
    for (const r of s.open) r.answer(r.key === "down" ? 503 : 423);
    await s.pass();
  }
  assert.equal(s.warnings.length, 1);
});

test("the name of a store has no part of a password", () => {
  for (const [url, want] of [
    ["redis://ann:secret@db:6379/1", "redis://db:6379"],
    ["redis://:se@cret@[::1]:6379", "redis://[::1]:6379"],
    ["etcd://a:2379,b:2379?password=secret", "etcd://a:2379,b:2379"],
    ["redis://ann:se/cret@db", "the store redis"],
    ["postgres://db/app?password=se@cret", "the store postgres"],
    ["host=db password=secret", "the store"],
  ]) assert.equal(storeName(url), want);
});

test("an error has no advice for HTTP clients", () => {
  const failed = 'op "k. Send it again": the store has failed';
  for (const [advice, want] of [
    [". Send the request again, with the same id if it has one: the lock may have been granted", ": the lock may have been granted"],
    [". Send the request again", ""],
    [". Send it again, or the lock request will expire after its TTL", ""],
    [". Release it again, or it will expire after its TTL", ""],
    [". Try again", ". Try again"],
  ]) assert.throws(() => decode("acquire", "", 502, JSON.stringify({ error: failed + advice }), true), { name: "UnavailableError", message: failed + want });
});
