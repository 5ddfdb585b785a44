// The warning of a client that waits during an outage, on a virtual clock.
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";

import { Contact, decode, mayHaveArrived, MemoryStore, storeName } from "./internals.mjs";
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

for (const [name, kind, answers, want] of [
  ["a once reports its wait for the store", "once", [[503], [503]], [false, true, true]],
  ["a once reports its wait for a blocked key", "once", [[423, { blocked: true }]], [false, true]],
  ["a once reports no wait for a holder", "once", [[503], [423], [503]], [false, true, false, false]],
  ["a mutex reports no wait", "mutex", [[503]], [false, false]],
]) {
  test(name, async (t) => {
    const s = stage(t);
    const lock = kind === "once" ? s.client.once("k", 3_600_000) : s.client.mutex("k");
    lock.acquire({ waitMs: 600_000 });
    for (const answer of answers) await s.pass(2000).then(() => s.open[0].answer(...answer));
    await s.pass(2000);

    assert.deepEqual(s.sent.map((r) => "late_ms" in r), want);
    s.sent.forEach(({ late_ms }, i) => assert.ok(!want[i] || (late_ms >= 2000 * i && late_ms <= 2000 * i + 1000), `${late_ms}`));
  });
}

for (const [name, dueAt, answers, want] of [
  ["a once reports the time since its tick, if that is longer than its wait", -3000, [503, 503], [3000, 3000, 4000]],
  ["a once reports no time before its tick", 3000, [503], [undefined, 2000]],
  ["a once reports no tick after a wait for a holder", -3000, [423], [3000, undefined]],
]) {
  test(name, async (t) => {
    const s = stage(t); // Its date stays at 0.
    s.client.once("k", 3_600_000, { due: new Date(dueAt) }).acquire({ waitMs: 600_000 });
    for (const status of answers) await s.pass(2000).then(() => s.open[0].answer(status));
    await s.pass(2000);

    assert.deepEqual(s.sent.map(({ late_ms }) => late_ms && Math.floor(late_ms / 1000) * 1000), want);
  });
}

test("the memory store counts a wait for the store towards the period, and leaves a part of it", async () => {
  const hour = 3_600_000;
  for (const [every_ms, late_ms, want] of [[12 * hour, hour, 10 * hour], [12 * hour, 99 * hour, 11 * hour / 6], [12_000, 10_000, 6000], [3000, 1000, 1750], [3000, 2000, 2000], [3000, 5000, 2750]]) {
    const fields = { id: "0".repeat(32), key: "k", label: "", ttl_ms: hour, wait_ms: 0, every_ms, late_ms };
    const { handle } = await new MemoryStore().acquire(fields, { key: "k", contact: new Contact() });
    assert.equal(JSON.parse(Buffer.from(handle.split(".")[1], "base64url")).e, want * 1e6);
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
  const answer = JSON.stringify({ code: "failed", error: "it has failed. Send it again", summary: "it has failed" });
  assert.throws(() => decode("acquire", "", 502, answer, true), { name: "UnavailableError", message: "it has failed" });
});

test("only the code says that nothing was done", () => {
  const error = "this server is stopping, and nothing was done. Try again";
  for (const [code, arrived] of [["not_done", false], ["stopping", false], ["failed", true], [undefined, true]]) {
    assert.throws(() => decode("release", "", 503, JSON.stringify({ code, error }), false), (e) => mayHaveArrived(e) === arrived);
  }
});
