// The warning of a client that waits during an outage, on a virtual clock.
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";

import { Contact, decode, mayHaveArrived, MemoryStore, storeName } from "./internals.mjs";
import { stage, times } from "./stage.mjs";

/** Returns the warnings without their errors. */
const linesOf = (s) => s.warnings.map((text) => text.replace(s.url, "STORE").replace(/: .*/, ""));

test("a crowd warns after five seconds of each outage, then once a minute, and keeps waiting", async (t) => {
  const s = stage(t);
  for (let outage = 0; outage < 2; outage++) {
    s.status = 503;
    const calls = times(6, (i) => s.client.mutex(`k${i % 3}`).acquire());
    await s.pass(4999);
    assert.deepEqual(s.warnings, []);
    await s.pass(1001);
    assert.ok(s.warnings[0].startsWith(`still waiting for ${s.url}: acquire "k`));
    await s.pass(58_000);
    assert.equal(s.warnings.length, 1);
    await s.pass(4000);
    s.status = 200;
    await s.pass(1000);
    await Promise.all(calls);
    assert.deepEqual(linesOf(s), ["still waiting for STORE", "still waiting for STORE", "STORE grants locks again"]);

    await s.pass(60_000);
    s.warnings.length = 0;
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

test("calls that give up after five seconds warn once", async (t) => {
  const s = stage(t);
  s.status = 503;
  const calls = [0, 5000].map((waitMs) => s.outcome(s.client.mutex("k").acquire({ waitMs })));
  await s.pass(10_000);
  assert.deepEqual(await Promise.all(calls), times(2, () => ["UnavailableError", 5000]));
  assert.deepEqual(linesOf(s), ["STORE grants no locks"]);
  assert.match(s.warnings[0], /: acquire "k" at .*status 503/);
});

test("calls that report a wrong address themselves do not warn", async (t) => {
  const s = stage(t);
  s.status = "refused";
  for (let call = 0; call < 3; call++) {
    const outcome = s.outcome(s.client.mutex("k").acquire({ waitMs: 0 }));
    await s.pass(6000);
    assert.equal((await outcome)[0], "UnavailableError");
  }
  assert.deepEqual(s.warnings, []);
});

test("an election on a wrong address warns once, and says when that is over", async (t) => {
  const s = stage(t);
  s.status = "refused";
  const elected = s.client.election("k").run(() => {});
  await s.pass(4999);
  assert.deepEqual(s.warnings, []);
  await s.pass(50_000);
  assert.deepEqual(linesOf(s), ["still waiting for STORE"]);

  s.status = 200;
  await s.pass(1000);
  await elected;
  assert.deepEqual(linesOf(s), ["still waiting for STORE", "STORE grants locks again"]);
});

/** Sends a try every second, which gets status. */
async function tryFor(s, seconds, status) {
  s.status = status;
  for (let second = 0; second < seconds; second++) {
    void s.outcome(s.client.mutex("k").run(() => {}, { waitMs: 0 }));
    await s.pass(1000);
  }
}

for (const [name, phases, want] of [
  ["short tries that fail for less than five seconds do not warn", [[5, 503], [1, 200], [5, 503], [1, 423], [5, 503]], []],
  ["short tries that fail for five seconds together warn", [[6, 503]], ["STORE grants no locks"]],
  ["a held lock ends an outage too", [[6, 503], [2, 423]], ["STORE grants no locks", "STORE grants locks again"]],
  ["a store that flaps gets one warning a minute", times(8, (i) => [8, i % 2 ? 200 : 503]), ["STORE grants no locks", "STORE grants locks again"]],
  ["an outage soon after another is heard when the minute is over", [[6, 503], [1, 200], [60, 503]],
    ["STORE grants no locks", "STORE grants locks again", "STORE grants no locks"]],
]) {
  test(name, async (t) => {
    const s = stage(t, { retryMs: 0 });
    for (const [seconds, status] of phases) await tryFor(s, seconds, status);
    assert.deepEqual(linesOf(s), want);
  });
}

for (const [status, want] of [[200, []], [503, ["STORE grants no locks"]]]) {
  test(`aborted waits whose withdrawals get ${status} cause ${want.length} warnings`, async (t) => {
    const s = stage(t);
    await tryFor(s, 1, 200);
    s.serve = (r) => r.op === "withdraw" && r.answer(status);
    for (let call = 0; call < 4; call++) {
      const request = new AbortController();
      void s.outcome(s.client.mutex("k").acquire({ signal: request.signal }));
      await s.pass(2000);
      request.abort();
      await s.pass();
    }
    assert.deepEqual(linesOf(s), want);
  });
}

test("a waiter does not warn of a pause that ends early", async (t) => {
  const s = stage(t);
  s.serve = (r) => (s.now < 2000 ? r.answer(503, { error: "Redis is in quarantine", paused_ms: 30_000 }) : r.answer(200));
  const outcome = s.outcome(s.client.mutex("k").acquire());
  await s.pass(4000);
  assert.deepEqual([(await outcome)[0], s.warnings], ["done", []]);
});

test("two failures that are an hour apart are no outage", async (t) => {
  const s = stage(t, { retryMs: 0 });
  await tryFor(s, 1, 503);
  await s.pass(3_600_000);
  await tryFor(s, 1, 503);
  assert.deepEqual(s.warnings, []);
});

test("a waiter whose outage begins soon after another warns when the minute is over", async (t) => {
  const s = stage(t, { retryMs: 0 });
  await tryFor(s, 6, 503);
  await tryFor(s, 1, 200);
  s.status = 503;
  s.client.mutex("k").acquire();
  await s.pass(50_000);
  assert.equal(s.warnings.length, 2);
  await s.pass(10_000);
  assert.deepEqual(linesOf(s).slice(2), ["still waiting for STORE"]);
});

for (const [paused_ms, want] of [[4999, []], [5000, ["STORE grants no locks"]]]) {
  test(`a pause with ${paused_ms} ms left causes ${want.length} warnings, and a renewal does not end it`, async (t) => {
    const s = stage(t);
    const [lease] = await s.hold(1);
    s.serve = (r) => (r.op === "acquire" ? r.answer(503, { error: "Redis is in quarantine", paused_ms }) : r.answer(200));
    await assert.rejects(s.client.mutex("k").acquire({ waitMs: 0 }), { name: "UnavailableError" });
    await lease.renew();
    await lease.release();
    assert.deepEqual(linesOf(s), want);
  });
}

test("a waiter warns once, although other keys get responses, and only its own key ends that outage", async (t) => {
  const s = stage(t);
  for (const key of ["down", "up"]) s.client.mutex(key).acquire();
  for (let second = 0; second < 20; second++) {
    await s.pass(1000);
    for (const r of s.open) r.answer(r.key === "down" ? 503 : 423);
    await s.pass();
  }
  assert.deepEqual(linesOf(s), ["still waiting for STORE"]);

  await s.pass(1000);
  await s.answer(423);
  assert.deepEqual(linesOf(s), ["still waiting for STORE", "STORE grants locks again"]);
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
