// autoRenew and lease.renew, on a virtual clock. The limit of open files must be 256.
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";

import { stage, times } from "./stage.mjs";

const manual = { autoRenew: false };
const handle = `pawl1.${Buffer.from('{"k":"k","f":7,"w":1,"c":1}').toString("base64url")}`;
const kinds = {
  mutex: (client) => client.mutex("k", manual).acquire(),
  "single call": (client) => client.writeLock("k").acquire(manual),
  semaphore: (client) => client.semaphore("k", 2, manual).acquire(),
  "read lock": (client) => client.readLock("k", manual).acquire(),
  once: (client) => client.once("k", 3_600_000, manual).acquire(),
  multi: (client) => client.multi([client.mutex("a"), client.mutex("b")], manual).acquire(),
  "multi of manual locks": (client) => client.multi([client.mutex("a", manual), client.mutex("b", manual)]).acquire(),
  "resumed handle": (client) => client.resume(handle, manual),
  leader: (client) => new Promise((resolve) => client.election("k", manual).run((lease) => new Promise(() => resolve(lease)))),
};

// Returns a stage and a lease that ends at 29,000.
async function hold(t, acquire = kinds.mutex) {
  const s = stage(t);
  s.status = 200;
  const lease = await acquire(s.client);
  [s.status, s.sent] = [undefined, []];
  return [s, lease];
}

async function assertExpiresAt(s, lease, end) {
  const sent = s.sent.length;
  let told;
  lease.signal.addEventListener("abort", () => (told = s.now));
  await s.pass(60_000);
  assert.equal(told, end);
  await assert.rejects(lease.renew, { name: "LockLostError" });
  assert.equal(s.sent.length, sent);
}

for (const [kind, acquire] of Object.entries(kinds)) {
  test(`the lease of a ${kind} counts from when its last renew was sent`, async (t) => {
    const [s, lease] = await hold(t, acquire);
    await s.pass(20_000);
    assert.equal(s.sent.length, 0);
    const renewed = lease.renew();
    await s.pass(3000);
    await s.answer(200);
    await renewed;
    await assertExpiresAt(s, lease, 20_000 + 29_000);
    assert.throws(lease.check, /autoRenew is off/);
  });
}

for (const kind of ["mutex", "multi"]) {
  test(`a failed renew of a ${kind} changes nothing, and is not repeated`, async (t) => {
    const [s, lease] = await hold(t, kinds[kind]);
    await s.pass(1000);
    s.status = 503;
    await assert.rejects(lease.renew, { name: "UnavailableError" });
    await assertExpiresAt(s, lease, 29_000);
  });

  test(`renew reports that the store has lost a ${kind}`, async (t) => {
    const [s, lease] = await hold(t, kinds[kind]);
    const renewed = s.outcome(lease.renew());
    await s.pass();
    await s.answer(410, s.open.slice(-1));
    await s.answer(503);
    assert.deepEqual([await renewed, lease.signal.aborted], [["LockLostError", 0], true]);
  });
}

test("a renew without a response leaves time for another, and none outlasts the lease", async (t) => {
  const [s, lease] = await hold(t);
  const first = s.outcome(lease.renew());
  await s.pass(28_000);
  const second = s.outcome(lease.renew());
  await s.pass(30_000);
  assert.deepEqual([await first, await second], [["UnavailableError", 23_200], ["LockLostError", 29_000]]);
});

test("a lease lasts only as long as its last renewal says", async (t) => {
  const [s, lease] = await hold(t);
  await s.pass(20_000);
  const renewed = lease.renew();
  await s.pass();
  s.open[0].answer(200, { left_ms: 15_000 });
  await renewed;
  await assertExpiresAt(s, lease, 20_000 + 14_000);
});

test("a late response revives nothing", async (t) => {
  const [s, lease] = await hold(t);
  await s.pass(20_000);
  const renewed = s.outcome(lease.renew());
  await s.pass();
  s.now = 29_000; // The event loop was blocked, so no timer has fired.
  await s.answer(200);
  assert.deepEqual([(await renewed)[0], lease.signal.aborted], ["LockLostError", true]);
  assert.throws(lease.check, /no renewal succeeded before the lease expired$/);
});

test("a loss names the last failure without its advice to try again", async (t) => {
  const [s, lease] = await hold(t);
  const failed = assert.rejects(lease.renew, /it has failed$/);
  await s.pass();
  s.open[0].answer(503, { error: "it has failed. Try again", summary: "it has failed" });
  await failed;
  await s.pass(29_000);
  assert.throws(lease.check, /it has failed$/);
});

test("renew does not extend maxHoldMs", async (t) => {
  const [s, lease] = await hold(t, (client) => client.mutex("k", manual).acquire({ maxHoldMs: 35_000 }));
  await s.pass(20_000);
  s.status = 200;
  await lease.renew();
  await assertExpiresAt(s, lease, 35_000);
});

test("renew works beside automatic renewal, but not after the release", async (t) => {
  const [s, lease] = await hold(t, (client) => client.mutex("k").acquire());
  s.status = 200;
  await lease.renew();
  await s.pass(60_000);
  await lease.release();
  await assert.rejects(lease.renew, /was released/);
  assert.equal(s.sent.at(-1).op, "release");
});

test("a burst of renews has a cap", async (t) => {
  const [s, lease] = await hold(t);
  const calls = times(48, () => lease.renew());
  for (await s.pass(); s.open.length; await s.answer(200)) assert.equal(s.open.length, 16);
  await Promise.all(calls);
  assert.deepEqual(s.warnings, []); // Node warns if a signal has many listeners.
});

test("autoRenew must be a boolean", (t) => {
  const { client } = stage(t);
  for (const autoRenew of [0, null, "false"]) assert.throws(() => client.mutex("k", { autoRenew }), /pass true or false/);
});
