// Hand-overs between the callers of one client, on a virtual clock.
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";

import { Client, MemoryClient } from "pawlock";

import { MemoryStore, packageTimers } from "./internals.mjs";
import { stage, times } from "./stage.mjs";

const decode = (handle) => JSON.parse(Buffer.from(handle.slice("pawl1.".length), "base64url"));
const asksForBlock = (r) => r.headers["Pawl-Hand-Over"] === "true";

/**
 * Returns a stage whose server has one mutex, with a queue. Its grants have the tokens 100, 200 and so on, and s.holder is
 * the current one. It responds without delay, so a streak lasts 10 ms, and keeps its turn for 20 ms.
 */
function serving(t, options) {
  const s = stage(t, options);
  const line = [];
  let lastToken = 0;
  s.block = 16;
  s.log = () => s.sent.map(({ name }) => name);

  const grantNext = () => {
    if (s.holder || line.length === 0) return;
    const r = line.shift();
    const token = (s.holder = lastToken += 100);
    const fields = { k: r.key, g: token, f: token, w: 1, c: 1, i: `web/${token}.1`, t: r.ttl_ms * 1e6 };
    const handle = `pawl1.${Buffer.from(JSON.stringify(fields)).toString("base64url")}`;
    r.answer(200, { token, left_ms: r.ttl_ms, waited_ms: s.now - r.sentAt, handle, block: asksForBlock(r) ? s.block : undefined });
  };

  s.serve = (r) => {
    const token = r.handle && decode(r.handle).g;
    r.name = token ? `${r.op} ${token}` : r.op;
    r.sentAt = s.now;

    if (r.op === "acquire") line.push(r);
    else if (r.op === "withdraw") r.answer(200, {});
    else if (token !== s.holder) r.answer(410, { reason: "expired", error: "lost" });
    else r.answer(200, { left_ms: 30_000, notice: s.notice });

    if (r.op === "release" && token === s.holder) s.holder = undefined;
    grantNext();
  };
  return s;
}

/**
 * Returns the lease of a streak's first caller, whose token is 200, and the calls that wait behind it, one for each of the
 * options. An earlier caller makes it queue, so that it asks for a block.
 */
async function beginStreak(s, options = [{}], firstOptions = { waitMs: options[0]?.waitMs }) {
  const earlier = s.client.mutex("k", firstOptions).acquire();
  const first = s.client.mutex("k", firstOptions).acquire();
  const calls = options.map(({ client = s.client, ...rest }) => client.mutex("k", rest).acquire());

  await (await earlier).release();
  const lease = await first;
  s.sent = [];
  return [lease, ...calls];
}

const tokenOf = async (call) => Number((await call).token);

/** Runs n concurrent calls of lock.run, and returns their tokens. */
const runAll = (n, lock) => Promise.all(times(n, () => lock.run(({ token }) => Number(token))));

for (const waitMs of [Infinity, 60_000]) {
  test(`callers with a waitMs of ${waitMs} share a grant, until its block ends`, async (t) => {
    const s = serving(t, { waitMs });
    s.block = 3;
    assert.deepEqual(await runAll(6, s.client.mutex("k")), [100, 200, 201, 202, 300, 301]);
    assert.deepEqual(s.log().filter((name) => name !== "acquire"), ["release 100", "release 200", "release 300"]);
    assert.deepEqual(s.sent.filter((r) => r.op === "acquire").map(asksForBlock), [false, true, true]);
  });
}

test("a lease that was handed over has ended, and its second release frees nothing", async (t) => {
  const s = serving(t);
  const [giver, heir] = await beginStreak(s);
  await giver.release();
  await giver.release();
  assert.throws(giver.check, { name: "LockLostError" });
  await assert.rejects(giver.renew(), { name: "LockLostError" });
  assert.deepEqual(s.log(), []);

  await (await heir).release();
  assert.deepEqual(s.log(), ["release 200"]);
});

test("a release after eight round trips goes to the store, before the next acquire", async (t) => {
  const s = serving(t);
  const [lease, next] = await beginStreak(s);
  await s.pass(11);
  await lease.release();
  assert.equal(await tokenOf(next), 300);
  assert.deepEqual(s.log(), ["release 200", "acquire"]);
});

test("behind a long hold, the next caller takes a place in the store", async (t) => {
  const s = serving(t);
  await beginStreak(s);
  await s.pass(19);
  assert.deepEqual(s.log(), []);
  await s.pass(1);
  assert.deepEqual(s.log(), ["acquire"]);
});

test("a timed caller hopes for a short while, and then takes its own place in the store", async (t) => {
  const s = serving(t);
  await s.client.mutex("k").acquire();
  times(3, () => s.client.mutex("k", { waitMs: 60_000 }).acquire());

  for (const [ms, asking] of [[109, 1], [1, 2], [5, 3]]) {
    await s.pass(ms);
    assert.equal(s.count("acquire"), asking);
  }
  assert.deepEqual(s.open.map(asksForBlock), [false, false, false]);
});

test("an heir has a maximum hold of its own", async (t) => {
  const s = serving(t);
  const [giver, heir] = await beginStreak(s, [{ maxHoldMs: 50 }]);
  await s.pass(9);
  await giver.release();
  const lease = await heir;

  await s.pass(49);
  lease.check();
  await s.pass(1);
  assert.throws(lease.check, /maxHoldMs/);
});

test("an heir expires when its grant does", async (t) => {
  const s = serving(t);
  const [giver, heir] = await beginStreak(s);
  await s.pass(9);
  await giver.release();
  const lease = await heir;

  s.serve = () => undefined;
  await s.pass(29_000 - 9 - 1);
  lease.check();
  await s.pass(1);
  assert.throws(lease.check, /not renewed in time/);
});

test("a lost lease is not handed on", async (t) => {
  const s = serving(t);
  const [lease, next] = await beginStreak(s, [{}], { maxHoldMs: 5 });
  await s.pass(5);
  await assert.rejects(lease.release(), /maxHoldMs/);
  assert.equal(await tokenOf(next), 300);
});

test("a renewal ends a streak, because only its lease learns of a release request", async (t) => {
  const s = serving(t);
  const [lease, next] = await beginStreak(s);
  s.notice = { by: "ops", why: "deploy" };
  await lease.renew();
  await lease.release();
  assert.equal(await tokenOf(next), 300);
});

test("the last holder of a streak hears that the store has lost the grant", async (t) => {
  const s = serving(t);
  const [giver, heir] = await beginStreak(s);
  s.holder = undefined;
  await giver.release();
  await assert.rejects((await heir).release(), { name: "LockLostError" });
});

test("the handle of an heir has its own token, and the grant's", async (t) => {
  const s = serving(t);
  const [giver, heir] = await beginStreak(s);
  await giver.release();
  const { f, g } = decode(await (await heir).detach());
  assert.deepEqual([f, g], [201, 200]);
});

for (const [what, optionsOf] of Object.entries({
  "another TTL": () => ({ ttlMs: 20_000 }),
  "another client": (s) => ({ client: new Client(s.url) }),
  "manual renewal": () => ({ autoRenew: false }),
  "handover: false": () => ({ handover: false }),
})) {
  test(`a caller with ${what} gets its own grant, and is not overtaken`, async (t) => {
    const s = serving(t);
    const [lease, next] = await beginStreak(s, [optionsOf(s), {}]);
    await lease.release();
    assert.equal(await tokenOf(next), 300);
  });
}

for (const [what, lockOf] of Object.entries({
  "a client with handover: false": (s) => new Client(s.url, { handover: false }).mutex("k"),
  "a lock with a signal": (s) => s.client.mutex("k", { signal: new AbortController().signal }),
  "a semaphore": (s) => s.client.semaphore("k", 2),
  "a once job": (s) => s.client.once("k", 60_000, { waitMs: Infinity }),
  "a multi": (s) => s.client.multi([s.client.mutex("k")]),
  "an election": (s) => s.client.election("k"),
})) {
  test(`${what} asks for no block`, async (t) => {
    const s = serving(t);
    const lock = lockOf(s);
    await Promise.all(times(4, () => lock.run(() => undefined)));
    assert.deepEqual(s.sent.filter((r) => r.op === "acquire").map(asksForBlock), times(4, () => false));
  });
}

test("a lock can turn on the hand-overs that its client has turned off", async (t) => {
  const s = serving(t, { handover: false });
  assert.deepEqual(await runAll(3, s.client.mutex("k", { handover: true })), [100, 200, 201]);
});

test("handover must be a boolean", () => {
  assert.throws(() => new MemoryClient({ handover: 1 }), /handover of the client is 1: pass true or false/);
  assert.throws(() => new MemoryClient().mutex("k", { handover: "no" }), /handover of 'k' is 'no'/);
});

test("after a grant without a block, a client asks for none, and its timed callers ask together", async (t) => {
  const s = serving(t);
  s.block = undefined;
  assert.deepEqual(await runAll(3, s.client.mutex("k")), [100, 200, 300]);
  assert.deepEqual(s.sent.filter((r) => r.op === "acquire").map(asksForBlock), [false, true, false]);

  times(4, () => s.client.mutex("k", { waitMs: 60_000 }).acquire());
  await s.pass();
  assert.equal(s.count("acquire"), 3);
});

test("under fake timers, which might never end a streak, there is none", async (t) => {
  const s = serving(t);
  t.mock.method(packageTimers, "timeoutsAreFake", () => true);
  assert.deepEqual(await runAll(3, s.client.mutex("k")), [100, 200, 300]);
});

test("the observer hears of a release before the heir's grant", async (t) => {
  const events = [];
  const note = (event) => ({ token }) => events.push(`${event} ${token}`);
  const s = serving(t, { observer: { acquired: note("acquired"), released: note("released") } });
  await runAll(3, s.client.mutex("k"));
  assert.deepEqual(events.slice(-3), ["released 200", "acquired 201", "released 201"]);
});

test("a close at the moment of a hand-over releases the grant once, and starts no work", async (t) => {
  let closed;
  const released = ({ token }) => token === 200n && (closed = s.client.close());
  const s = serving(t, { observer: { released } });
  const [giver, heir] = await beginStreak(s);
  const refused = assert.rejects(heir, /the client is closed/);
  await giver.release();
  await Promise.all([closed, refused]);
  assert.deepEqual(s.log(), ["release 200"]);
});

test("a close soon after a hand-over releases the grant once", async (t) => {
  let hops = 0;
  let closed;
  const close = async (client) => {
    for (let i = 0; i < hops; i++) await undefined;
    await client.close();
  };
  const s = serving(t);

  for (; hops < 12; hops++) {
    let giver;
    const client = new Client(s.url, { observer: { released: (lease) => lease === giver && (closed = close(client)) } });
    s.client = client;
    const [lease, heir] = await beginStreak(s);
    giver = lease;

    await Promise.allSettled([lease.release(), heir]);
    await closed;
    assert.deepEqual(s.log(), [`release ${lease.token}`], `after ${hops} microtasks`);
  }
});

test("an heir is listed: after a loss, it is told before another caller of its client starts", async (t) => {
  const s = serving(t);
  const [giver, heir] = await beginStreak(s);
  await giver.release();
  const lease = await heir;

  s.holder = undefined;
  await s.client.mutex("k", { waitMs: 0 }).run(() => assert.throws(lease.check, { name: "LockLostError" }));
});

test("a lease that has got a rival during its release hands nothing over", async (t) => {
  const s = serving(t);
  const [lease, next] = await beginStreak(s);
  let hasHeir = false;
  void next.then(() => (hasHeir = true));

  // Hold the release back, until the store has lost the lock and granted it to a try.
  let resume;
  const held = new Promise((resolve) => (resume = resolve));
  t.mock.method(packageTimers, "nextTurn", () => held, { times: 1 });
  const released = lease.release().catch(() => undefined);
  s.holder = undefined;
  const rival = s.client.mutex("k", { waitMs: 0 }).acquire();
  await s.pass();

  resume();
  await released;
  await s.pass();
  assert.equal(hasHeir, false);
  assert.equal(await tokenOf(rival), 300);
});

test("a MemoryClient asks for no block", async (t) => {
  const { mock } = t.mock.method(MemoryStore.prototype, "acquire");
  await runAll(3, new MemoryClient().mutex("k"));
  assert.deepEqual(mock.calls.map((call) => call.arguments[0].wantsBlock), [false, false, false]);
});
