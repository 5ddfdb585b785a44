// The resume lock of a resumed handle, while the server fails.
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";

import { stage } from "./stage.mjs";

const RESUME_KEY = "pawl-resumed/3c779931111cefffc0b69a9194f79dd8"; // as in Go's TestTheKeyOfAResumeLock
const fields = { k: "k", f: 7, w: 1, c: 1, i: `web/${"0".repeat(32)}.1`, t: 30e9 };
const handle = `pawl1.${Buffer.from(JSON.stringify(fields)).toString("base64url")}`;

const requests = (s) => s.sent.map((r) => `${r.op} ${r.handle === handle ? "lock" : "resume lock"}`);

async function resumed(s, options) {
  s.status = 200;
  const lease = await s.client.resume(handle, options);
  [s.status, s.sent] = [undefined, []];
  return lease;
}

test("the resume lock is acquired and renewed first, and released last", async (t) => {
  const s = stage(t);
  s.status = 200;
  const lease = await s.client.resume(handle);
  await lease.renew();
  await lease.release();
  assert.deepEqual([s.sent[0].key, s.sent[0].ttl_ms], [RESUME_KEY, 30_000]);
  assert.deepEqual(requests(s), ["acquire resume lock", "renew resume lock", "renew lock", "renew resume lock", "renew lock", "release lock", "release resume lock"]);
});

test("a held resume lock leaves the lock alone", async (t) => {
  const s = stage(t);
  s.status = 423;
  await assert.rejects(s.client.resume(handle), { name: "LockHeldError", message: /"k": the handle is already resumed/ });
  assert.deepEqual(requests(s), ["acquire resume lock"]);
});

for (const [status, body] of [[400, {}], [403, {}], [502, { code: "denied", error: "the store redis does not permit it to this server" }]]) {
  test(`after the status ${status}, a handle is resumed without a resume lock`, async (t) => {
    const s = stage(t);
    const lease = s.client.resume(handle);
    await s.pass();
    s.status = 200;
    s.open[0].answer(status, body);
    await (await lease).release();
    assert.deepEqual(requests(s), ["acquire resume lock", "renew lock", "release lock"]);
  });
}

test("an outage fails the resume, and withdraws the resume lock", async (t) => {
  const s = stage(t);
  s.status = 503;
  const outcome = s.outcome(s.client.resume(handle));
  await s.pass(6000);
  assert.equal((await outcome)[0], "UnavailableError");
  assert.deepEqual([...new Set(requests(s))], ["acquire resume lock", "withdraw resume lock"]);
  assert.equal(new Set(s.sent.map(({ id }) => id)).size, 1);
});

test("a lost resume lock ends the lease", async (t) => {
  const s = stage(t);
  const lease = await resumed(s);
  s.status = 410;
  await assert.rejects(lease.renew(), { name: "LockLostError", message: /"k" is lost, because the resume lock/ });
});

test("the lease does not outlast its resume lock", async (t) => {
  const s = stage(t);
  const lease = s.client.resume(handle, { autoRenew: false });
  await s.pass();
  await s.answer(200);
  s.status = 200;
  s.open[0].answer(200, { left_ms: 10_000 });
  const { signal } = await lease;
  await s.pass(9000);
  assert.ok(signal.aborted);
});

for (const [name, maxHoldMs] of [["valid", Infinity], ["lost", 100]]) {
  test(`the resume lock stays if the release of a ${name} lease is not confirmed`, async (t) => {
    const s = stage(t);
    const lease = await resumed(s, { maxHoldMs });
    await s.pass(100);
    s.status = 503;
    s.outcome(lease.release());
    await s.pass(20_000);
    assert.deepEqual([...new Set(requests(s))], ["release lock"]);
  });
}

test("close releases the resume lock after the lock", async (t) => {
  const s = stage(t);
  await resumed(s);
  s.status = 200;
  await s.client.close();
  assert.deepEqual(requests(s), ["release lock", "release resume lock"]);
});

const PAUSED = [503, { error: "Redis is in quarantine", paused_ms: 30_000 }];

/** Lets ms pass while the server refuses new locks. `answers` replaces the response to an op. */
async function pause(s, ms, answers = {}) {
  const usual = { acquire: PAUSED, lock: [200], renew: [200], withdraw: [200] };
  for (const end = s.now + ms; s.now < end; await s.pass(500)) {
    for (await s.pass(); s.open.length > 0; await s.pass()) s.open[0].answer(...(answers[s.open[0].op] ?? usual[s.open[0].op]));
  }
}

test("a resume keeps the lock alive until a pause ends", async (t) => {
  const s = stage(t);
  const outcome = s.outcome(s.client.resume(handle));
  await pause(s, 131_000);
  assert.deepEqual(requests(s).slice(-4), ["acquire resume lock", "lock resume lock", "renew lock", "acquire resume lock"]);
  assert.match(s.warnings.join(), /^still waiting for .*in quarantine$/);
  s.status = 200;
  await s.answer(200);
  assert.deepEqual(await outcome, ["done", 131_000]);
});

test("a resume gives up after the longest pause", async (t) => {
  const s = stage(t);
  const outcome = s.outcome(s.client.resume(handle));
  await pause(s, 136_000);
  assert.deepEqual([await outcome, requests(s).at(-1)], [["UnavailableError", 135_000], "withdraw resume lock"]);
});

for (const [name, lock] of [["another process has the resume lock", [200, { holders: [{ holder: "first" }] }]], ["the resume lock can't be read", [503]]]) {
  test(`in a pause, the lock is not renewed if ${name}`, async (t) => {
    const s = stage(t);
    const outcome = s.outcome(s.client.resume(handle));
    await pause(s, 2000, { lock });
    await s.answer(423);
    assert.deepEqual([await outcome, [...new Set(requests(s))]], [["LockHeldError", 2000], ["acquire resume lock", "lock resume lock"]]);
  });
}

test("a lost lock ends the wait for a pause", async (t) => {
  const s = stage(t);
  const outcome = s.outcome(s.client.resume(handle));
  await pause(s, 1000, { renew: [410] });
  assert.deepEqual([await outcome, requests(s).at(-1)], [["LockLostError", 0], "withdraw resume lock"]);
});

for (const [name, end, error] of [["an abort", (_, controller) => controller.abort(), "AbortError"], ["close", (client) => client.close(), "PawlError"]]) {
  test(`${name} ends the wait for a pause, and leaves the lock alone`, async (t) => {
    const s = stage(t);
    const controller = new globalThis.AbortController();
    const outcome = s.outcome(s.client.resume(handle, { signal: controller.signal }));
    await pause(s, 1000);
    [s.status, s.sent] = [200, []];
    void end(s.client, controller);
    await s.pass(5000);
    assert.deepEqual([await outcome, requests(s)], [[error, 1000], ["withdraw resume lock"]]);
  });
}

for (const [name, holders, sent] of [["listed", [{ holder: fields.i }], ["lock"]], ["gone", [{ holder: "rival" }], ["lock", "renew"]]]) {
  test(`a doubted lease that is renewed by hand sends ${sent.join(" and ")} if it is ${name}`, async (t) => {
    const s = stage(t);
    const lease = await resumed(s, { autoRenew: false });
    lease.hurry();
    await s.pass();
    s.status = 410;
    s.open[0].answer(200, { holders });
    await s.pass();
    assert.deepEqual([s.sent.map(({ op }) => op), lease.signal.aborted], [sent, name === "gone"]);
  });
}
