// The events that an observer receives, on a virtual clock. test/clients tests the observer for Prometheus.
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import process from "node:process";
import { test } from "node:test";

import { Client, MemoryClient, prometheusObserver } from "pawlock";

import { stage } from "./stage.mjs";

const EVENTS = ["acquiring", "acquired", "notAcquired", "renewed", "renewFailed", "lost", "released"];
const ACQUIRED = ["acquiring k", "acquired k 0"];
const handle = `pawl1.${Buffer.from('{"k":"k","f":7,"w":1,"c":1}').toString("base64url")}`;
const manual = { autoRenew: false };

function recorder(after = () => {}) {
  const observer = { events: [] };
  for (const name of EVENTS) {
    observer[name] = function (...args) {
      this.events.push([name, ...args.map((arg) => arg?.name ?? arg?.key ?? arg)].join(" ").trim());
      return after();
    };
  }
  return observer;
}

// Each scenario must go the same way if the observer fails.
function scenario(name, play) {
  const observers = { returns() {}, throws: () => assert.fail("bug"), rejects: async () => assert.fail("bug") };
  for (const [how, after] of Object.entries(observers)) {
    test(`${name}, if the observer ${how}`, async (t) => {
      const observer = recorder(after);
      const s = Object.assign(stage(t, { observer, retryMs: 0 }), { status: 200, events: observer.events });
      const want = await play(s);
      await s.pass();
      assert.deepEqual(s.events, want);
      const called = new Set(want.map((event) => event.split(" ")[0]).filter((event) => EVENTS.includes(event)));
      const warned = s.warnings.flatMap((text) => /^observer\.(\w+) failed.*bug/.exec(text)?.[1] ?? []);
      assert.deepEqual(warned, how === "returns" ? [] : [...called]);
    });
  }
}

scenario("every kind of lock", async ({ client }) => {
  const locks = [client.mutex("k"), client.semaphore("k", 2), client.readLock("k"), client.once("k", 1000), client.election("k")];
  locks.push(client.multi([locks[0]]));
  for (const lock of locks) await (await lock.run((lease) => lease)).release();
  return locks.flatMap(() => [...ACQUIRED, "released k 0"]);
});

scenario("resume and detach", async (s) => {
  await (await s.client.resume(handle)).detach();
  s.status = 410;
  await assert.rejects(s.client.resume(handle), { name: "LockLostError" });
  return [...ACQUIRED, "renewed k 0 29000", "released k 0", "acquiring k", "notAcquired k 0 error LockLostError"];
});

scenario("a long wait, and a background renewal", async (s) => {
  s.status = undefined;
  const lease = s.client.mutex("k").acquire();
  for (const status of [423, 423, 200]) {
    await s.pass(5000);
    await s.answer(status);
  }
  await s.pass(5000);
  await s.answer((s.status = 200));
  await (await lease).release();
  return ["acquiring k", "acquired k 15000", "renewed k 333 19000", "released k 5000"];
});

for (const [result, end] of Object.entries({
  "timeout LockHeldError": (s) => s.answer(423),
  "timeout TimeoutError": (_, controller) => controller.abort(new globalThis.DOMException("", "TimeoutError")),
  "canceled AbortError": (_, controller) => controller.abort(),
  "error PawlError": (s) => s.client.close(),
})) {
  scenario(`a wait that ends with ${result}`, async (s) => {
    s.status = undefined;
    const controller = new AbortController();
    const outcome = s.outcome(s.client.mutex("k", { waitMs: 500, signal: controller.signal }).acquire());
    await s.pass(500);
    s.status = 423;
    await end(s, controller);
    assert.deepEqual(await outcome, [result.split(" ")[1], 500]);
    return ["acquiring k", `notAcquired k 500 ${result}`];
  });
}

scenario("a multi that fails", async (s) => {
  s.status = undefined;
  const refused = assert.rejects(s.client.multi([s.client.mutex("k"), s.client.mutex("z")], { waitMs: 0 }).acquire());
  await s.pass();
  await s.answer(200);
  s.status = 200;
  await s.answer(423);
  await refused;
  return [...ACQUIRED, "acquiring z", "notAcquired z 0 busy LockHeldError", "released k 0"];
});

scenario("manual renewals, and an unconfirmed release", async (s) => {
  const lease = await s.client.mutex("k", manual).acquire();
  await s.pass(1000);
  await lease.renew();
  await s.pass(2000);
  s.status = 503;
  await assert.rejects(lease.renew(), { name: "UnavailableError" });
  await lease.release();
  return [...ACQUIRED, "renewed k 0 28000", "renewFailed k 27000 UnavailableError", "released k 3000 UnavailableError"];
});

async function answerGone(s, call, reason) {
  s.status = undefined;
  const lost = assert.rejects(call(), { name: "LockLostError" });
  await s.pass();
  s.open[0].answer(410, { reason });
  await lost;
  s.status = 200;
}

for (const [reason, cause] of Object.entries({
  expired: (s) => s.pass(29_000),
  "max-hold": (s) => s.pass(5000),
  stolen: (s, lease) => answerGone(s, lease.renew, "stolen"),
  deleted: (s, lease) => answerGone(s, lease.release, "deleted"),
  closed: (s) => s.client.close(),
})) {
  scenario(`the holder is told first of the loss "${reason}"`, async (s) => {
    const lease = await s.client.mutex("k", { ...manual, maxHoldMs: reason === "max-hold" ? 5000 : Infinity }).acquire();
    lease.signal.addEventListener("abort", () => s.events.push("told"));
    await cause(s, lease);
    await assert.rejects(lease.release(), { name: "LockLostError" });
    return [...ACQUIRED, "told", `lost k ${reason} LockLostError`];
  });
}

test("a MemoryClient does not report its rival", async () => {
  const lost = [];
  const client = new MemoryClient({ observer: { lost: ({ key }, reason) => lost.push([key, reason]) } });
  await client.occupy("other");
  await client.mutex("k").acquire();
  await client.lose("k");
  await client.close();
  assert.deepEqual(lost, [["k", "forced"]]);
});

test("a metric of the store that throws fails no lock", async (t) => {
  const warn = t.mock.method(process, "emitWarning", () => {});
  const stores = new Set();
  class Metric {
    inc() {}
    observe() {}
    zero() {}
    set({ store }) {
      stores.add(store);
      throw new Error("a broken gauge");
    }
  }
  const observer = prometheusObserver({ register: { registerMetric() {} }, Counter: Metric, Gauge: Metric, Histogram: Metric });
  const client = new MemoryClient({ observer });
  assert.equal(await client.mutex("k").run(() => "done"), "done");
  await client.close();
  assert.deepEqual([...stores], ["mem"]);
  assert.equal(warn.mock.callCount(), 1);
  assert.match(warn.mock.calls[0].arguments[0], /a broken gauge/);
});

test("invalid observers", () => {
  for (const observer of [null, prometheusObserver, { lost: true }]) {
    assert.throws(() => new Client("http://127.0.0.1:1", { observer }), /^TypeError: observer is invalid/);
  }
  assert.throws(() => prometheusObserver(), /needs the prom-client module/);
});
