// What needs a clock that jumps, or is special to Node. The shared scenarios are in test/clients.
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { getEventListeners, once } from "node:events";
import { createServer } from "node:http";
import { createRequire } from "node:module";
import os from "node:os";
import { platform } from "node:process";
import { json } from "node:stream/consumers";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { inspect } from "node:util";

import { Client, LockHeldError, LockLostError } from "pawlock";

import { packageTimers, stopwatch } from "./internals.mjs";

const grant = { token: 7, left_ms: 30_000, waited_ms: 0, handle: "h" };
const usual = { acquire: [0, 200, grant], renew: [0, 503, {}], release: [0, 200, {}], withdraw: [0, 200, {}] };

// Starts a server that answers with steps of [milliseconds that pass, status, answer], and then as usual.
async function stage(t, script = {}) {
  const s = { now: 0, slept: 0, acquire: [], renew: [], release: [], withdraw: [] };
  t.mock.method(packageTimers, "now", () => s.now);
  t.mock.method(os, "uptime", () => (s.now + s.slept) / 1000);
  t.mock.method(Date, "now", () => s.now + s.slept);
  // The timeout of a request counts real time, and a stall of the machine must not make the client repeat one.
  const { setTimeout } = packageTimers;
  t.mock.method(packageTimers, "setTimeout", (f, ms) => setTimeout(f, ms >= 1000 ? 120_000 : ms));
  const server = createServer(async (request, response) => {
    const op = request.url.split("/").pop();
    s[op].push(await json(request).catch(() => "aborted"));
    const [passed, status, answer] = script[op]?.shift() ?? usual[op];
    s.now += passed;
    response.writeHead(status).end(typeof answer === "string" ? answer : JSON.stringify(answer));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  server.keepAliveTimeout = 0;
  t.after(() => s.client.close().then(() => server.close()));
  s.client = new Client(`http://127.0.0.1:${server.address().port}`);
  return s;
}

async function assertEndsAt(s, lease, end) {
  s.now = end - 1;
  lease.check();
  s.now = end;
  assert.equal(lease.signal.aborted, true);
  assert.throws(lease.check, LockLostError);
  await assert.rejects(lease.release, LockLostError);
}

test("a grant counts from its request and ends a second early", async (t) => {
  const s = await stage(t, { acquire: [[8000, 200, { ...grant, waited_ms: 3000 }]] });
  await assertEndsAt(s, await s.client.mutex("k").acquire(), 3000 + 29_000);
});

test("a renewal counts from its request", async (t) => {
  const s = await stage(t, { renew: [[15_000, 200, grant]] });
  const lease = await s.client.mutex("k").acquire();
  s.now = 10_000;
  while (s.renew.length < 2) await sleep(10); // By then the client has read the first answer.
  await assertEndsAt(s, lease, 10_000 + 29_000);
});

test("a late renewal revives nothing", { timeout: 120_000 }, async (t) => {
  const s = await stage(t, { renew: [[20_000, 200, grant]] });
  const lease = await s.client.mutex("k").acquire();
  s.now = 10_000;
  await once(lease.signal, "abort");
  assert.throws(lease.check, LockLostError);
});

test("a late grant is given back and its id is dropped", async (t) => {
  const s = await stage(t, { acquire: [[29_000, 200, { ...grant, token: 1 }]], release: [[0, 504, {}]] });
  assert.equal(await s.client.once("k", 3_600_000).run(({ token }) => token), 7n);
  assert.deepEqual(s.release.map(({ retry }) => retry), [true, false]);
  assert.notEqual(s.acquire[0].id, s.acquire[1].id);
});

test("a suspension is told long before the next renewal", { skip: platform !== "linux" }, async (t) => {
  const s = await stage(t, { acquire: [[0, 200, { ...grant, left_ms: 3_600_000 }]] });
  const run = s.client.mutex("k", { ttlMs: 3_600_000 }).run(({ signal }) => {
    const work = sleep(60_000, null, { signal });
    s.slept = 3_600_000;
    return work;
  });
  await assert.rejects(run, (error) => error instanceof LockLostError && error.cause.name === "AbortError");
});

test("a reading of the uptime lasts until either clock moves", { skip: platform !== "linux" }, async (t) => {
  const s = await stage(t);
  const elapsed = stopwatch();
  os.uptime.mock.resetCalls();
  assert.deepEqual([elapsed(), os.uptime.mock.callCount()], [0, 0]);
  s.slept = 1000;
  assert.equal(elapsed(), 1000);
  Date.now.mock.mockImplementation(() => 1000);
  [s.now, s.slept] = [1, 1999];
  assert.equal(elapsed(), 2000);
});

test("signals that are first read late, from a copy or through a proxy, know what has happened", async (t) => {
  const s = await stage(t, { renew: [[0, 200, { ...grant, notice: { by: "ann", why: "deploy" } }], [0, 410, {}]] });
  const lease = await s.client.mutex("k").acquire();
  await lease.renew();
  await assert.rejects(lease.renew, LockLostError);
  for (const { signal, noticeSignal } of [new Proxy(lease, {}), { ...lease }, Object.create(lease)]) {
    assert.ok(signal === lease.signal && signal.reason instanceof LockLostError);
    assert.ok(noticeSignal === lease.noticeSignal && noticeSignal.aborted);
  }
});

test("a signal can be replaced, and the original still reports the loss", async (t) => {
  const s = await stage(t, { renew: [[0, 410, {}]] });
  const lease = await s.client.mutex("k").acquire();
  const [original, other] = [lease.signal, new AbortController().signal];
  lease.signal = lease.noticeSignal = other;
  await assert.rejects(lease.renew, LockLostError);
  assert.ok(lease.signal === other && lease.noticeSignal === other && original.aborted);
});

test("the signal throws although no timer has fired", async (t) => {
  const s = await stage(t);
  const { signal } = await s.client.mutex("k").acquire();
  s.now = 29_000;
  assert.throws(() => signal.throwIfAborted(), (error) => error === signal.reason);
});

test("a wait of five minutes has one id", async (t) => {
  const s = await stage(t, { acquire: Array(31).fill([10_000, 423, {}]) });
  await assert.rejects(s.client.mutex("k", { waitMs: 300_000 }).acquire, LockHeldError);
  assert.deepEqual(s.acquire.map((body) => body.wait_ms), [...Array(30).fill(10_000), 0]);
  assert.equal(new Set(s.acquire.map(({ id }) => id)).size, 1);
});

test("a release that arrives after the TTL is no loss", async (t) => {
  const s = await stage(t, { release: [[31_000, 410, { reason: "expired" }]] });
  const lease = await s.client.mutex("k").acquire();
  await lease[Symbol.asyncDispose]();
  assert.throws(lease.check, /was released/);
  await lease.release();
  assert.equal(s.release.length, 1);
  assert.match(lease.signal.reason.message, /was released/);
});

test("a token keeps all 63 bits", async (t) => {
  const answer = JSON.stringify({ key: '"token":1', ...grant }).replace("7", "9223372036854775807");
  const s = await stage(t, { acquire: [[0, 200, answer]] });
  assert.equal(await s.client.mutex("k").run(({ token }) => token), 2n ** 63n - 1n);
});

test("the answer of another program is no grant", async (t) => {
  const acquire = [[0, 200, "<html>"], [0, 200, {}], [0, 200, null], [0, 302, ""], [0, 404, "no"]];
  const s = await stage(t, { acquire });
  while (acquire.length) await assert.rejects(s.client.mutex("k").acquire, /not from pawl serve/);
});

test("a wrong URL is refused without its password", () => {
  for (const url of ["", "localhost:7295", "http://u:secret/@h", "http://u:1#secret@h"]) {
    assert.throws(() => new Client(url), (error) => error instanceof TypeError && !inspect(error).includes("secret"));
  }
});

test("the connection of another library is refused in one line", () => {
  const redis = { options: { password: "secret" } };
  for (const url of [redis, [redis]]) assert.throws(() => new Client(url, { retryCount: 3 }), /^TypeError: Client takes a URL.*6379"\)\)$/);
  assert.ok(new Client(new globalThis.URL("http://127.0.0.1:1")));
});

test("wrong arguments are refused", async (t) => {
  const { client } = await stage(t);
  for (const value of [-1, NaN, "5", true]) {
    assert.throws(() => client.mutex("k", { ttlMs: value }), /ttlMs/);
    assert.throws(() => client.mutex("k", { waitMs: value }), /waitMs/);
    assert.throws(() => new Client(undefined, { retryMs: value }), /RangeError: retryMs/);
  }
  assert.throws(() => client.mutex("k", { wait: 0 }), /unknown option wait/);
  assert.throws(() => client.mutex("k", () => {}), /are a function/);
  assert.throws(() => client.semaphore("k", 0), /slots/);
  assert.throws(() => client.once("k", 0), /everyMs/);
  assert.throws(() => new Client(undefined, { token: "a\r\nb: c" }), /token/);
});

test("run refuses a generator, which would run after the release", async (t) => {
  const s = await stage(t);
  for (const work of [function* () { yield 1; }, async function* () { yield 1; }]) {
    await assert.rejects(s.client.mutex("k").run(work), (e) => e instanceof TypeError && /acquire/.test(e.message));
  }
  assert.deepEqual(s.acquire, []);
});

test("the options of a call replace those of the lock", async (t) => {
  const s = await stage(t, { acquire: [[0, 423, {}], [0, 423, {}]] });
  const lock = s.client.mutex("k", { ttlMs: 60_000 });
  await assert.rejects(lock.acquire({ waitMs: 0, ttlMs: undefined }), LockHeldError);
  await assert.rejects(lock.run(assert.fail, { waitMs: 0, ttlMs: 9000 }), LockHeldError);
  await lock.run(() => {});
  assert.deepEqual(s.acquire.map((body) => [body.wait_ms, body.ttl_ms]), [[0, 60_000], [0, 9000], [20_000, 60_000]]);
});

test("the signal of the lock ends a wait, and so does that of the call", async (t) => {
  for (const which of [0, 1]) {
    const s = await stage(t, { acquire: { shift: () => [0, 503, {}] } });
    const controllers = [new AbortController(), new AbortController()];
    const waiter = s.client.mutex("k", { signal: controllers[0].signal }).acquire({ signal: controllers[1].signal });
    while (!s.acquire.length) await sleep(10);
    controllers[which].abort();
    await assert.rejects(waiter, (error) => error === controllers[which].signal.reason);
    assert.equal(s.withdraw[0].id, s.acquire[0].id);
    assert.deepEqual(controllers.flatMap(({ signal }) => getEventListeners(signal, "abort")), []);
  }
});

test("a wrong option of a call is refused before any request", async (t) => {
  const s = await stage(t);
  const controller = new AbortController();
  for (const options of [{ wait: 0 }, { waitMs: -1 }, { maxHoldMs: 0 }, { signal: controller }, controller.signal, 5000, null]) {
    const refused = (error) => (error instanceof TypeError || error instanceof RangeError) && /: pass /.test(error.message);
    await assert.rejects(s.client.mutex("k").acquire(options), refused);
    await assert.rejects(s.client.mutex("k").run(assert.fail, options), refused);
  }
  assert.deepEqual(s.acquire, []);
});

test("the longest hold ends a lease that is renewed", async (t) => {
  const s = await stage(t, { acquire: [[3000, 200, { ...grant, waited_ms: 3000 }]], renew: [[10_000, 200, grant]] });
  const lease = await s.client.mutex("k", { maxHoldMs: 40_000 }).acquire();
  s.now = 20_000;
  while (s.renew.length < 2) await sleep(10);
  await assertEndsAt(s, lease, 3000 + 40_000);
  assert.throws(lease.check, /maxHoldMs of 40000/);
});

test("close ends leases and waits", async (t) => {
  const s = await stage(t, { acquire: { shift: () => (s.acquire.length > 1 ? [0, 503, {}] : undefined) } });
  const lease = await s.client.mutex("held").acquire();
  const waiter = assert.rejects(s.client.mutex("wanted").acquire(), /closed/);
  while (s.acquire.length < 2) await sleep(10);
  await s.client[Symbol.asyncDispose]();
  assert.deepEqual([s.release.length, s.withdraw[0].key, lease.signal.aborted], [1, "wanted", true]);
  await waiter;
  await assert.rejects(lease.release(), LockLostError);
  await assert.rejects(s.client.mutex("k").acquire(), /closed/);
});

test("require gives the classes of import", () => {
  const required = createRequire(import.meta.url)("pawlock");
  assert.deepEqual([required.Client, required.LockLostError], [Client, LockLostError]);
});

test("a failed detach keeps the lease", async (t) => {
  const s = await stage(t);
  await s.client.mutex("k").run(async (lease) => {
    await assert.rejects(lease.detach(), { name: "UnavailableError" });
    lease.check();
  });
  assert.equal(s.release.length, 1);
});

test("a resumed lease counts from its request, and a late answer gives none", async (t) => {
  const s = await stage(t, { renew: [[25_000, 200, grant], [5000, 200, grant]] });
  const handle = `pawl1.${Buffer.from('{"k":"k","f":7,"w":1,"c":1}').toString("base64url")}`;
  await assert.rejects(s.client.resume(handle), /too late/);
  const lease = await s.client.resume(handle);
  s.now += 23_900;
  lease.check();
  s.now += 200;
  assert.throws(lease.check, LockLostError);
  assert.deepEqual(s.release, []);
});
