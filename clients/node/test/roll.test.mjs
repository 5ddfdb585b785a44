// The client's side of the quarantine, with a scripted master and a virtual clock. redis/internal/rollmodel runs it with
// random faults.
import assert from "node:assert/strict";
import { test } from "node:test";

import { Contact, GoneError, inTime, packageTimers, RollClient } from "./internals.mjs";
import { stage } from "./stage.mjs";

const [ROLL_SLOT, LOCK_SLOT, HOUR] = [0, 1, 3_600_000];

/**
 * Returns a client whose master is s.master. A new one has the client's last heartbeat, and replies s.found to a lookup.
 * A response takes s.delay.register, s.delay.heartbeat and so on, which may be Infinity.
 */
function scene(t, { sharded = false, home = () => "" } = {}) {
  const s = Object.assign(stage(t), { master: "old", found: {}, delay: {}, greetings: [], heartbeats: [], probes: [], told: [] });
  packageTimers.setInterval.mock.mockImplementation((f, ms) => {
    const interval = { unref: () => interval };
    const tick = () => interval.cleared || (f(), packageTimers.setTimeout(tick, ms));
    packageTimers.setTimeout(tick, ms);
    return interval;
  });
  t.mock.method(packageTimers, "clearInterval", (interval) => (interval.cleared = true));

  const after = (ms, reply) => (ms ? new Promise((resolve) => packageTimers.setTimeout(() => resolve(reply), ms)) : Promise.resolve(reply));
  const respond = (op, request, reply) => inTime(request, s.failure ? Promise.reject(s.failure) : after(s.delay[op], reply));
  const store = {
    register(request, greeting) {
      s.greetings.push({ ...greeting, at: s.now });
      const master = `${s.master}:1`;
      const mustLook = ![master, ""].includes(greeting.known) && greeting.checked !== master;
      const checkedIn = { kind: "checkedIn", master, ticket: s.master, now: 1, born: 1, pause: s.pause };
      return respond("register", request, mustLook ? { kind: "look", master, intact: true, removed: s.removed } : checkedIn);
    },
    heartbeat(request, ticket) {
      s.heartbeats.push(s.now);
      return respond("heartbeat", request, Number(ticket === s.master));
    },
    lookup: (request) => respond("lookup", request, { owner: s.master, leftMs: 0, ...s.found }),
    probe() {
      s.probes.push(s.now);
      const { dark = false } = s;
      return { outcome: after(s.delay.probe, "responded"), isDialing: () => dark, adopt: () => (s.delay = {}), close() {} };
    },
    home: (slot) => home(slot, s.master),
    isConnected: () => true,
    async connect() {},
    reloadSlots() {},
  };
  const client = new RollClient(store, { leastMs: 30_000, sharded, oneSlot: false });
  const contact = new Contact((keys) => s.told.push(...keys));
  const request = ({ id }) => ({ op: "acquire", call: { key: id, contact }, slot: LOCK_SLOT, end: s.now + 5000 });

  s.acquire = async (fields, send = async () => {}) => {
    const ttl = fields?.ttl ?? 30_000;
    const claim = { id: "k", token: 1, grantedAt: 1, ttl, storedTtl: ttl, ...fields };
    await client.acquire(request(claim), claim, send);
    return claim;
  };
  s.renew = (claim, send = async () => {}, ttl = claim.ttl) => client.extend(request(claim), claim, ttl, send);
  s.release = (claim) => client.release(claim);
  /** Replaces the master, and returns the greeting with which the client checks in there. */
  s.replace = async () => {
    s.master = "new";
    await s.pass(500);
    return s.greetings.find(({ checked }) => checked === "new:1");
  };
  return s;
}

for (const [name, lockHome, found, lost] of [
  ["the new master has the lease", "new", { owner: "new", leftMs: HOUR }, false],
  ["the new master lacks the lease", "new", { owner: "new", leftMs: 0 }, true],
  ["the new master keeps the lease too briefly", "new", { owner: "new", leftMs: 20_000 }, true],
  ["the earlier master still answers after a failover", "new", { owner: "old", leftMs: HOUR }, true],
  ["only the roll has moved", "old", { owner: "old", leftMs: HOUR }, false],
  ["the roll has moved, and the lease is gone", "old", { owner: "old", leftMs: 0 }, true],
]) {
  test(`a greeting reports ${lost ? "a" : "no"} loss if ${name}`, async (t) => {
    const s = scene(t, { sharded: true, home: (slot, master) => (slot === ROLL_SLOT || master === "old" ? master : lockHome) });
    await s.acquire();
    s.found = found;
    assert.deepEqual([(await s.replace()).lost, s.told], [lost, lost ? ["k"] : []]);
  });
}

for (const renews of [false, true]) {
  test(`a lease that ends during its lookup is ${renews ? "lost if the earlier master has renewed it" : "no loss"}`, async (t) => {
    const s = scene(t);
    const claim = await s.acquire({ ttl: 700 });
    s.delay.lookup = 300;
    await s.replace();
    await s.pass(100);
    if (renews) await s.renew(claim);
    await s.pass(400);
    assert.equal(s.greetings.find(({ checked }) => checked === "new:1").lost, renews);
  });
}

for (const removed of [false, true]) {
  test(`a heartbeat ${removed ? "that only the times show vouches for no" : "on the roll vouches for a"} lease`, async (t) => {
    const s = scene(t);
    await s.acquire();
    await s.pass(2000);
    s.removed = removed;
    assert.equal((await s.replace()).lost, removed);
  });
}

for (const [name, use, lost] of [
  ["within its first TTL", (s) => s.acquire(), false],
  ["after a renewal within its first TTL", async (s) => s.renew(await s.acquire()), false],
  ["that a repeated acquire has found", (s) => s.acquire({ grantedAt: 2 }), true],
  ["that another client has acquired", (s) => s.renew({ id: "k", token: 1, grantedAt: 1, ttl: 30_000 }), true],
  ["whose TTL has changed", async (s) => s.renew(await s.acquire(), undefined, 40_000), true],
  ["after its first TTL", async (s) => {
    const claim = await s.acquire({ ttl: 1200 });
    await s.pass(1100);
    await s.renew(claim);
  }, true],
]) {
  test(`a lease ${name} counts as ${lost ? "lost" : "released"} if only its grant is left`, async (t) => {
    const s = scene(t);
    await use(s);
    s.found = { leftMs: -1 };
    assert.equal((await s.replace()).lost, lost);
  });
}

for (const [name, ttl, storedTtl, announced] of [
  ["a short TTL", 2000, 2000, 30_000],
  ["a TTL of two minutes", 120_000, 120_000, 120_000],
  ["a longer TTL", 120_001, 120_001, 30_000],
  ["a period of a minute", 30_000, 60_000, 60_000],
  ["a longer period", 30_000, 110_000, 30_000],
  ["a daily job with a TTL of 90 s", 90_000, 22 * HOUR, 90_000],
]) {
  test(`${name} is announced as ${announced} ms, and a loss counts from its report if it outlasts that`, async (t) => {
    const s = scene(t);
    await s.acquire({ ttl, storedTtl });
    const { longestMs, lost, agoMs } = await s.replace();
    assert.deepEqual([longestMs, lost, agoMs], [announced, true, storedTtl > announced ? 0 : 500]);
  });
}

test("a loss that a renewal has found first is reported", async (t) => {
  const s = scene(t);
  await assert.rejects(s.renew(await s.acquire(), () => Promise.reject(new GoneError("lost", "deleted", false))), GoneError);
  assert.ok((await s.replace()).lost);
});

test("no acquire gets the earlier master's ticket while the client looks up its leases", async (t) => {
  const s = scene(t);
  await s.acquire();
  await s.pass(4700);
  await s.renew({ id: "k", token: 1, ttl: 30_000 });
  s.delay.lookup = 400;
  await s.replace(); // A greeting is due, so no heartbeat is rejected first.

  const tickets = [];
  const acquired = s.acquire({ id: "other" }, async (admission) => void tickets.push(admission.tickets));
  await s.pass(500);
  await acquired;
  assert.deepEqual(tickets, ["new"]);
});

for (const op of ["acquire", "renew"]) {
  test(`a successful ${op} is repeated if the check-in has missed it`, async (t) => {
    const s = scene(t);
    const claim = await s.acquire();
    let sends = 0;
    const send = async () => void (sends++ === 0 && (await s.replace()));
    await (op === "acquire" ? s.acquire({ id: "other" }, send) : s.renew(claim, send));
    assert.equal(sends, 2);
  });
}

test("after a failed heartbeat the client registers within 250 ms", async (t) => {
  const s = scene(t);
  await s.acquire();
  s.failure = new Error("refused");
  await s.pass(1000);
  assert.deepEqual([s.heartbeats, s.greetings.map(({ at }) => at)], [[500], [0, 750, 1000]]);
});

test("a client reports a loss after an outage that is shorter than the lease", async (t) => {
  const s = scene(t);
  await assert.rejects(s.renew(await s.acquire({ ttl: 120_000 }), () => Promise.reject(new GoneError("lost", "deleted", false))), GoneError);
  s.failure = new Error("refused");
  await s.pass(100_000);
  s.failure = undefined;
  assert.ok((await s.replace())?.lost);
});

test("a dark host is probed twice a second, and found at once when it returns", async (t) => {
  const s = scene(t);
  await s.acquire();
  Object.assign(s, { dark: true, delay: { heartbeat: Infinity, probe: Infinity } });
  await s.pass(2000);
  Object.assign(s, { dark: false, master: "new" });
  s.delay.probe = 0;
  await s.pass(1000);
  assert.deepEqual([s.probes, s.told], [[1000, 1500, 2000, 2500], ["k"]]);
});

for (const [name, delayMs] of [["stalled", Infinity], ["slow", 700]]) {
  test(`a ${name} server gets two probes in 20 s`, async (t) => {
    const s = scene(t);
    await s.acquire();
    s.delay = { heartbeat: delayMs, register: delayMs, probe: delayMs };
    await s.pass(20_000);
    assert.equal(s.probes.length, 2);
  });
}

test("a quick heartbeat ends the rest between two probes", async (t) => {
  const s = scene(t);
  await s.acquire();
  for (const heartbeat of [700, 0, 700]) {
    s.delay = { heartbeat, probe: 700 };
    await s.pass(1300);
  }
  assert.equal(s.probes.length, 2);
});

for (const [name, pause, isIdle] of [["an idle client", undefined, true], ["a client that stays for a pause", { earliest: 30_000, latest: 30_000, why: "lost" }, false]]) {
  test(`${name} ${isIdle ? "does not probe" : "probes"}`, async (t) => {
    const s = Object.assign(scene(t), { pause });
    s.release(await s.acquire());
    s.delay = { heartbeat: Infinity, probe: Infinity };
    await s.pass(1000);
    assert.deepEqual(s.probes, isIdle ? [] : [1000]);
  });

  test(`${name} sends ${isIdle ? "no " : ""}heartbeats under fake timers`, async (t) => {
    const s = Object.assign(scene(t), { pause });
    s.release(await s.acquire());
    const faked = t.mock.method(packageTimers, "testFakesTimers", () => true);
    await s.pass(1000);
    faked.mock.restore();
    await s.pass(500);
    assert.deepEqual(s.heartbeats, isIdle ? [1500] : [500, 1000, 1500]);
  });
}
