// A client's callers after the store has lost a lock that the client still holds, on a virtual clock.
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";

import { Client, MemoryClient } from "pawlock";

import { packageTimers } from "./internals.mjs";
import { stage, times } from "./stage.mjs";

const HOUR = 3_600_000;

/**
 * Returns a stage whose server grants every acquire, so that the test alone decides which grants exist. A grant is named by
 * its token, from 1. If s.intercept returns a response for a request, that is sent instead, and "silence" sends none.
 */
function granting(t, options) {
  const s = stage(t, options);
  const held = new Set();
  let [lastToken, reason] = [0, "expired"];

  s.grant = (key, { ttl_ms = 30_000, slots = 1 } = {}) => {
    const token = ++lastToken;
    held.add(token);
    const fields = { k: key, f: token, w: 1, c: slots, i: `web/${token}.1`, t: ttl_ms * 1e6 };
    return { token, left_ms: ttl_ms, waited_ms: 0, handle: `pawl1.${Buffer.from(JSON.stringify(fields)).toString("base64url")}` };
  };
  s.lose = (tokens = [...held], why = "expired") => {
    reason = why;
    for (const token of tokens) held.delete(token);
  };
  s.held = () => [...held];
  s.log = () => s.sent.map(({ name }) => name);

  const respond = (r, { f: token, t: ttl }) => {
    if (r.op === "acquire") return [200, s.grant(r.key, r)];
    if (r.op === "lock") return [200, { holders: s.held().map((one) => ({ holder: "veiled", token: one })) }];
    if (r.op === "withdraw") return [200, {}];
    if (!held.has(token)) return [410, { reason, error: `lost: ${reason}` }];
    if (r.op === "release") held.delete(token);
    return [200, { left_ms: ttl / 1e6 }];
  };
  s.serve = (r) => {
    const fields = r.handle ? JSON.parse(Buffer.from(r.handle.slice(6), "base64url")) : {};
    r.name = r.handle ? `${r.op} ${fields.f}` : r.op;
    const response = s.intercept?.(r) ?? respond(r, fields);
    if (response !== "silence") r.answer(...response);
  };
  return s;
}

/** Starts a run whose work takes stopMs to stop after a loss. It resolves to the work's state once that has begun. */
async function startWork(s, lock, stopMs = HOUR) {
  const work = {};
  work.outcome = lock.run(async (lease) => {
    work.lease = lease;
    await new Promise((resolve) => lease.signal.addEventListener("abort", resolve));
    await delay(stopMs);
  }).catch((error) => error);
  await s.pass();
  s.sent = [];
  return work;
}

const delay = (ms) => new Promise((resolve) => packageTimers.setTimeout(resolve, ms));
const failOnly = (name, response) => (r) => (r.name === name ? response : undefined);

/** Lets ms pass, and returns how and when call has ended. */
async function outcomeAfter(s, call, ms = 0) {
  let outcome = "still waiting";
  void s.outcome(call).then((result) => (outcome = result));
  await s.pass(ms);
  return outcome;
}

const mutex = (client) => client.mutex("k");
const reader = (client) => client.readLock("k");
const once = (client) => client.once("k", HOUR);
const multi = (client) => client.multi([client.mutex("a"), client.mutex("k")]);

for (const [name, [old, next]] of Object.entries({
  "a waiter": [mutex, mutex],
  "a try": [mutex, (client) => client.mutex("k", { waitMs: 0 })],
  "a reader": [mutex, reader],
  "a writer": [reader, mutex],
  "a permit": [mutex, (client) => client.semaphore("k", 2)],
  "a once job": [once, once],
  "a multi": [multi, multi],
  "a candidate": [mutex, (client) => client.election("k")],
})) {
  test(`${name} starts when the work of a lost lease has stopped`, async (t) => {
    const s = granting(t);
    const work = await startWork(s, old(s.client), 300);
    s.lose();
    assert.deepEqual(await outcomeAfter(s, next(s.client).run(() => undefined), 2000), ["done", 300]);
    assert.equal((await work.outcome).name, "LockLostError");
  });
}

test("a key that is free, or has room, takes no further request", async (t) => {
  const s = granting(t);
  for (const lock of [mutex(s.client), mutex(s.client)]) await lock.run(() => undefined);
  await (await mutex(s.client).acquire()).detach();
  for (const lock of times(2, () => s.client.semaphore("k", 2))) await lock.acquire();
  assert.deepEqual(s.log(), ["acquire", "release 1", "acquire", "release 2", "acquire", "renew 3", "acquire", "acquire"]);
});

test("a grant may overtake the response to the release before it", async (t) => {
  const s = granting(t);
  s.intercept = failOnly("release 1", "silence");
  void (await mutex(s.client).acquire()).release();
  await s.pass();
  assert.deepEqual(await outcomeAfter(s, mutex(s.client).acquire()), ["done", 0]);
  assert.deepEqual(s.log(), ["acquire", "release 1", "acquire"]);
});

test("a lease that has expired is no rival", async (t) => {
  const s = granting(t);
  await startWork(s, s.client.mutex("k", { ttlMs: 1000, autoRenew: false }));
  await s.pass(900);
  assert.deepEqual([await outcomeAfter(s, mutex(s.client).acquire()), s.log()], [["done", 900], ["acquire"]]);
});

test("a manual lease whose expiry timer is late is not looked up", async (t) => {
  const s = granting(t);
  await startWork(s, s.client.mutex("k", { ttlMs: 1000, autoRenew: false }));
  s.now = 900;
  await mutex(s.client).acquire();
  assert.deepEqual(s.log(), ["acquire", "renew 2"]);
});

for (const [ttlMs, marginMs] of [[30_000, 1000], [3000, 300]]) {
  test(`hung work with a TTL of ${ttlMs} delays the next caller by ${marginMs}`, async (t) => {
    const s = granting(t);
    await startWork(s, s.client.mutex("k", { ttlMs }));
    s.lose();
    assert.deepEqual(await outcomeAfter(s, mutex(s.client).acquire(), 2000), ["done", marginMs]);
    assert.deepEqual(s.log(), ["acquire", "renew 1", "renew 2"]);
  });
}

test("a multi that takes its keys in order waits for one margin", async (t) => {
  const s = granting(t);
  const all = s.client.multi(["a", "b", "c"].map((key) => s.client.mutex(key)), { waitMs: 0 });
  await startWork(s, all);
  s.lose();
  assert.deepEqual(await outcomeAfter(s, all.acquire(), 4000), ["done", 1000]);
});

test("under fake timers, hung work gets no margin", async (t) => {
  const s = granting(t);
  t.mock.method(packageTimers, "timeoutsAreFake", () => true);
  await startWork(s, mutex(s.client));
  s.lose();
  assert.deepEqual(await outcomeAfter(s, mutex(s.client).acquire()), ["done", 0]);
});

test("after a forced release the next caller starts at once, and the holder has the reason", async (t) => {
  const s = granting(t);
  const { lease } = await startWork(s, mutex(s.client));
  s.lose([1], "forced");
  const told = mutex(s.client).run(() => assert.match(lease.signal.reason.message, /forced/));
  assert.deepEqual(await outcomeAfter(s, told), ["done", 0]);
});

test("a lease outside a run is told, but not awaited", async (t) => {
  const s = granting(t);
  const forgotten = await mutex(s.client).acquire();
  s.lose();
  assert.deepEqual(await outcomeAfter(s, mutex(s.client).run(() => assert.ok(forgotten.signal.aborted))), ["done", 0]);
});

test("another client of the same server is a stranger", async (t) => {
  const s = granting(t);
  await startWork(s, mutex(s.client));
  s.lose();
  assert.deepEqual([await outcomeAfter(s, mutex(new Client(s.url)).acquire()), s.log()], [["done", 0], ["acquire"]]);
});

test("the holder that occupy simulates is a stranger", async () => {
  const client = new MemoryClient();
  const lease = await client.mutex("k", { ttlMs: HOUR }).acquire();
  await client.forceRelease("k", (await mutex(client).holders())[0]);
  await client.occupy("k");
  lease.check();
  await client.close();
});

test("the other permits of a semaphore stay valid, and a manual one is not extended", async (t) => {
  const s = granting(t);
  const lock = s.client.semaphore("k", 2, { autoRenew: false });
  const [lost, healthy] = [await lock.acquire(), await lock.acquire()];
  s.lose([1]);
  s.sent = [];
  assert.deepEqual(await outcomeAfter(s, lock.acquire()), ["done", 0]);
  assert.deepEqual([lost.signal.aborted, healthy.signal.aborted], [true, false]);
  assert.deepEqual(s.log(), ["acquire", "lock", "renew 1", "renew 3"]);
});

test("callers that come during a look-up share the next one", async (t) => {
  const s = granting(t);
  const lock = s.client.semaphore("k", 20, { autoRenew: false });
  await Promise.all(times(20, () => lock.acquire()));
  const lookUps = () => s.log().filter((name) => name === "lock").length;
  s.lose([1, 2, 3], "forced");
  s.intercept = failOnly("lock", "silence");
  const calls = [];
  for (let i = 0; i < 3; i++) {
    calls.push(lock.acquire());
    await s.pass(10);
  }
  assert.equal(lookUps(), 1);

  s.intercept = undefined;
  s.open[0].answer(200, { holders: s.held().map((token) => ({ token })) });
  assert.deepEqual([await outcomeAfter(s, Promise.all(calls)), lookUps()], [["done", 30], 2]);
});

test("a look-up that hangs is repeated after a second", async (t) => {
  const s = granting(t);
  await s.client.mutex("k", { autoRenew: false }).acquire();
  s.intercept = (r) => (r.op === "lock" && s.now === 0 ? "silence" : undefined);
  assert.deepEqual(await outcomeAfter(s, mutex(s.client).acquire(), 2000), ["done", 1000]);
});

test("taking all permits again renews each lost one once", async (t) => {
  const s = granting(t);
  const lock = s.client.semaphore("k", 10);
  await Promise.all(times(10, () => lock.acquire()));
  s.lose();
  for (let i = 0; i < 10; i++) await lock.acquire();
  assert.equal(s.log().filter((name) => name.startsWith("renew")).length, 11);
});

test("callers that come together share the requests about their rivals", async (t) => {
  const s = granting(t);
  await startWork(s, mutex(s.client));
  s.lose();
  s.intercept = failOnly("renew 1", "silence");
  times(10, () => reader(s.client).acquire());
  await s.pass();
  assert.equal(s.log().filter((name) => name === "renew 1").length, 1);
});

for (const [name, intercept] of Object.entries({
  "lists its holders": undefined,
  "lists no holders": failOnly("lock", [200, { holders: [] }]),
  "has no look-up": failOnly("lock", [404, {}]),
})) {
  test(`a stub server that grants everything, and ${name}, keeps nobody waiting`, async (t) => {
    const s = granting(t);
    s.intercept = intercept;
    const leases = Promise.all(times(8, (i) => s.client.mutex("k", { autoRenew: i < 4, waitMs: i % 2 ? 0 : Infinity }).acquire()));
    assert.deepEqual(await outcomeAfter(s, leases), ["done", 0]);
    for (const lease of await leases) lease.check();
  });
}

test("a renewal from before the loss confirms nothing", async (t) => {
  const s = granting(t);
  const old = await mutex(s.client).acquire();
  s.intercept = failOnly("renew 1", "silence");
  s.outcome(old.renew());
  await s.pass();
  s.lose();
  const next = s.outcome(mutex(s.client).run(() => assert.ok(old.signal.aborted)));
  await s.pass(100);

  s.intercept = undefined;
  s.open[0].answer(200, { left_ms: 30_000 });
  assert.deepEqual([await outcomeAfter(s, next), await next], [["done", 100], ["done", 100]]);
});

test("a look-up from before the loss confirms nothing", async (t) => {
  const s = granting(t);
  const old = await s.client.mutex("k", { autoRenew: false }).acquire();
  s.intercept = failOnly("lock", "silence");
  old.hurry();
  await s.pass();
  s.lose();
  const next = mutex(s.client).run(() => assert.ok(old.signal.aborted));
  await s.pass();

  s.intercept = undefined;
  s.open[0].answer(200, { holders: [{ token: 1 }] });
  assert.deepEqual(await outcomeAfter(s, next), ["done", 0]);
});

test("the store is asked again after a second without a response", async (t) => {
  const s = granting(t);
  await mutex(s.client).acquire();
  s.lose();
  s.intercept = (r) => (r.op === "renew" && s.now === 0 ? "silence" : undefined);
  assert.deepEqual(await outcomeAfter(s, mutex(s.client).acquire(), 2000), ["done", 1000]);
});

test("a manual lease is not renewed because its look-up meets an outage", async (t) => {
  const s = granting(t);
  await s.client.mutex("k", { autoRenew: false }).acquire();
  s.intercept = (r) => (r.op === "lock" && s.now < 6000 ? [503, {}] : undefined);
  assert.deepEqual(await outcomeAfter(s, mutex(s.client).acquire(), 7000), ["done", 6000]);
  assert.ok(!s.log().includes("renew 1"));
});

for (const waitMs of [0, 300]) {
  test(`a wait of ${waitMs} is refused after five seconds without a word on its rival, and leaves a job due`, async (t) => {
    const s = granting(t);
    const old = await once(s.client).acquire();
    s.lose();
    s.intercept = failOnly("renew 1", "silence");
    assert.deepEqual(await outcomeAfter(s, once(s.client).acquire({ waitMs }), 6000), ["LockHeldError", 5000]);
    assert.deepEqual([s.held(), s.sent.at(-1).retry, old.signal.aborted], [[], true, false]);
  });
}

test("a wait that is shorter than the margin is refused, and the next caller waits for the rest", async (t) => {
  const s = granting(t);
  await startWork(s, mutex(s.client));
  s.lose();
  assert.deepEqual(await outcomeAfter(s, mutex(s.client).acquire({ waitMs: 300 }), 300), ["LockHeldError", 300]);
  assert.deepEqual(await outcomeAfter(s, mutex(s.client).acquire(), 2000), ["done", 1000]);
  assert.deepEqual(s.log(), ["acquire", "renew 1", "release 2", "acquire", "renew 3"]);
});

test("a withheld grant is renewed, and its lease and maximum hold begin when the caller gets it", async (t) => {
  const s = granting(t);
  await startWork(s, mutex(s.client));
  s.lose();
  const next = s.client.mutex("k", { ttlMs: 600, maxHoldMs: 500, autoRenew: false }).acquire();
  await s.pass(1000);
  assert.ok(s.log().filter((name) => name === "renew 2").length >= 6);

  const { signal } = await next;
  s.sent = [];
  await s.pass(499);
  assert.equal(signal.aborted, false);
  await s.pass(1);
  assert.deepEqual([signal.aborted, s.log()], [true, []]);
});

test("if the new grant is the lost one, the caller starts over, and the observer never sees it", async (t) => {
  const events = [];
  const note = (event) => (lease) => events.push(`${event} ${lease.token}`);
  const s = granting(t, { observer: { acquired: note("acquired"), lost: note("lost"), released: note("released") } });
  const healthy = await mutex(s.client).acquire();
  s.intercept = (r) => {
    if (r.name === "renew 1") s.lose([2]);
    return r.op === "acquire" && s.log().includes("renew 2") ? [423, { error: "held" }] : undefined;
  };
  assert.deepEqual(await outcomeAfter(s, mutex(s.client).acquire({ waitMs: 0 })), ["LockHeldError", 0]);
  assert.deepEqual([healthy.signal.aborted, events], [false, ["acquired 1"]]);
  assert.deepEqual(s.log(), ["acquire", "acquire", "renew 1", "renew 2", "release 2", "acquire"]);
  assert.notEqual(s.sent[1].id, s.sent[5].id);
});

test("a withheld grant that was lost is not revived", async (t) => {
  const s = granting(t);
  await startWork(s, mutex(s.client));
  s.lose();
  s.intercept = (r) => (r.name === "renew 2" && s.now < 1000 ? [410, {}] : undefined);
  const next = s.client.mutex("k", { ttlMs: 600 }).acquire();
  await s.pass(1000);
  assert.equal((await next).token, 3n);
});

test("the renewals of a withheld grant are cancelled when its lease takes over", async (t) => {
  const s = granting(t);
  await startWork(s, mutex(s.client), 300);
  s.lose();
  s.intercept = (r) => (r.name === "renew 2" && s.now < 300 ? "silence" : undefined);
  await outcomeAfter(s, s.client.mutex("k", { ttlMs: 600 }).acquire(), 300);
  assert.deepEqual(s.open, []);
});

for (const [name, response] of Object.entries({
  "fails": () => [503, {}],
  "comes too late": (s) => void (s.now += 20_000),
})) {
  for (const [waitMs, outcome, held] of [[Infinity, "done", [3]], [0, "UnavailableError", []]]) {
    test(`if the last renewal ${name}, a wait of ${waitMs} ends with ${outcome}`, async (t) => {
      const s = granting(t);
      await mutex(s.client).acquire();
      s.lose();
      s.intercept = (r) => (r.name === "renew 2" ? response(s) : undefined);
      const next = s.outcome(mutex(s.client).acquire({ waitMs }));
      assert.deepEqual([(await next)[0], s.held()], [outcome, held]);
    });
  }
}

test("a grant whose release fails is withdrawn later, and the next one is not", async (t) => {
  const s = granting(t);
  await mutex(s.client).acquire();
  s.lose();
  s.intercept = (r) => (r.name.endsWith(" 2") ? [503, {}] : undefined);
  const next = mutex(s.client).acquire();
  await s.pass(2000);
  await next;
  assert.deepEqual(s.sent.filter(({ op }) => op === "withdraw").map(({ id }) => id), [s.sent[1].id]);
});

for (const [name, end, error] of [["an abort", (_, controller) => controller.abort(), "AbortError"], ["close", (client) => client.close(), "PawlError"]]) {
  test(`${name} ends the wait for a rival at once, and withdraws the grant`, async (t) => {
    const [s, controller] = [granting(t), new globalThis.AbortController()];
    await startWork(s, mutex(s.client));
    s.lose();
    const next = mutex(s.client).acquire({ signal: controller.signal });
    await s.pass(100);
    void end(s.client, controller);
    assert.deepEqual([await outcomeAfter(s, next), s.log()], [[error, 100], ["acquire", "renew 1", "withdraw"]]);
    assert.equal(s.sent[2].id, s.sent[0].id);
  });
}

test("a resume starts when the work of a lost lease has stopped", async (t) => {
  const s = granting(t);
  await startWork(s, mutex(s.client), 300);
  s.lose();
  assert.deepEqual(await outcomeAfter(s, s.client.resume(s.grant("k").handle), 2000), ["done", 300]);
  assert.deepEqual(s.log().slice(-2), ["renew 3", "renew 2"]); // The resume lock goes first.
});

test("resumed permits fit beside each other, and are rivals of a later lease", async (t) => {
  const s = granting(t);
  const handles = times(2, () => s.grant("k", { slots: 2 }).handle);
  const leases = [await s.client.resume(handles[0]), await s.client.resume(handles[1])];
  assert.deepEqual(s.log(), ["acquire", "renew 3", "renew 1", "acquire", "renew 4", "renew 2"]);

  s.lose([1]);
  await outcomeAfter(s, s.client.semaphore("k", 2).acquire());
  assert.deepEqual(leases.map(({ signal }) => signal.aborted), [true, false]);
});

for (const [name, disturb, outcome, held] of [
  ["is aborted", (_, controller) => controller.abort(), ["AbortError", 100], [2]],
  ["meets an outage", (s) => (s.intercept = failOnly("renew 2", [503, {}])), ["UnavailableError", 1000], [2]],
  ["loses its lock", (s) => s.lose([2]), ["LockLostError", 1000], []],
]) {
  test(`a resume that ${name} behind a rival releases only its resume lock`, async (t) => {
    const [s, controller] = [granting(t), new globalThis.AbortController()];
    await startWork(s, mutex(s.client));
    s.lose();
    const resumed = s.client.resume(s.grant("k").handle, { signal: controller.signal });
    await s.pass(100);
    disturb(s, controller);
    assert.deepEqual([await outcomeAfter(s, resumed, 2000), s.held()], [outcome, held]);
  });
}
