// A MemoryClient must behave as it does on the binary's mem:// store. The program pawl must be in PATH.
import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";

import { Client, MemoryClient } from "pawlock";

import { HttpStore } from "./internals.mjs";

const HOUR = 3_600_000;
const LONG = { ttlMs: HOUR };
const TRY = { waitMs: 0 };
const KEYS = ["a", "b"];
const MOST_WAITERS = 8; // More could queue inside the client, where the store does not count them.
const nothing = () => {};

const describe = (error) => `${error.name}: ${error.message.replace(/in \d+ s/, "in N s").replace(/\d+ s ago/, "N s ago")}`;
const outcome = (promise) => promise.then(() => "ok", describe);

/** Returns a client with a store in this process, and one with the binary's. */
async function openBoth(t, options = {}) {
  const clients = [undefined, "pawl"].map((program) => new MemoryClient({ label: "me", program, ...options }));
  t.after(() => Promise.all(clients.map((client) => client.close())));
  for (const client of clients) await client.mutex("first contact").locked();
  return clients;
}

/** Each returns its results, and the pattern that they must match on both stores. */
const CASES = {
  async "a once that is done refuses a waiter"(client) {
    await client.once("k", HOUR).run(nothing);
    return [await outcome(client.once("k", HOUR, { waitMs: 50 }).acquire()), /held by me. The job has already run/];
  },
  async "a once waits for a run that allows a retry"(client) {
    const lease = await client.once("k", HOUR).acquire();
    const waiter = outcome(client.once("k", HOUR, { waitMs: Infinity }).acquire());
    await sleep(50);
    lease.allowRetry();
    await lease.release();
    return [await waiter, /^ok$/];
  },
  async "a once runs again in the next period, before its TTL ends"(client) {
    const began = Date.now();
    await client.once("k", 300, LONG).run(nothing);
    return [[await outcome(client.once("k", 300, { waitMs: 30_000 }).acquire()), Date.now() - began >= 274], /^ok,true$/];
  },
  async "a once keeps the key beyond its period while it runs"(client) {
    await client.once("k", 10, LONG).acquire();
    await sleep(50);
    const skips = [{}, { waitMs: 10 }, { maxHoldMs: 20 }, { maxHoldMs: HOUR }].map((options) => outcome(client.once("k", 10, options).acquire()));
    return [(await Promise.all(skips)).join("\n"), /^(OverrunError: .* me started .* set maxHoldMs .*\n){3}LockHeldError: .*may still be running$/];
  },
  async "a once keeps the key for eleven twelfths of its interval, also after a resume"(client) {
    await (await client.resume(await client.once("k", 12 * HOUR).run((lease) => lease.detach()))).release();
    return [Math.round((await client.mutex("k").holders())[0].leftMs / HOUR), /^11$/];
  },
  async "a renewal does not shorten the period of a once"(client) {
    await (await client.once("k", HOUR).acquire()).renew();
    return [(await client.mutex("k").holders())[0].leftMs > HOUR / 2, /true/];
  },
  async "a once that was released can't be resumed"(client) {
    const handle = await (await client.once("k", HOUR).acquire()).detach();
    await (await client.resume(handle)).release();
    return [await outcome(client.resume(handle)), /^LockLostError.*no longer held$/];
  },
  async "a once that allows a retry can run again"(client) {
    await client.once("k", HOUR).run((lease) => lease.allowRetry());
    return [await outcome(client.once("k", HOUR).acquire()), /^ok$/];
  },
  async "a failed once counts"(client) {
    await outcome(client.once("k", HOUR).run(() => assert.fail()));
    return [await outcome(client.once("k", HOUR).acquire()), /has already run/];
  },
  async "a writer that has timed out blocks no reader"(client) {
    await client.readLock("k").acquire();
    return [[await outcome(client.writeLock("k", { waitMs: 50 }).acquire()), await outcome(client.readLock("k", TRY).acquire())], /held by me,ok$/];
  },
  async "close ends a wait"(client) {
    await client.occupy("k");
    const waiter = outcome(client.mutex("k").acquire());
    await sleep(50);
    await client.close();
    return [await waiter, /the client is closed/];
  },
  async "a handle can't be resumed again until its lease has ended"(client) {
    const handle = await (await client.mutex("k").acquire()).detach();
    const first = await client.resume(handle);
    const results = [await outcome(client.resume(handle))];
    const second = await client.resume(await first.detach());
    results.push(await outcome(second.release()), await outcome(client.resume(handle)), await outcome(client.resume(handle)));
    return [results, /^LockHeldError: resume "k": the handle is already resumed by me\. If that process has died, wait until the lock expires, and acquire it again,ok(,LockLostError[^,]*no longer held){2}$/];
  },
  async "the handle of another store is refused"(client, t) {
    const others = [new MemoryClient(), new Client("mem://")];
    t.after(() => Promise.all(others.map((other) => other.close())));
    const [handle, own] = await Promise.all([others[0], client].map((one) => one.mutex("k").run((lease) => lease.detach())));
    const fields = JSON.parse(Buffer.from(handle.slice("pawl1.".length), "base64url"));
    const ofRedis = `pawl1.${Buffer.from(JSON.stringify({ ...fields, b: "redis" })).toString("base64url")}`;
    const results = [await outcome(client.resume(handle)), await outcome(others[1].resume(own)), await outcome(client.resume(ofRedis))];
    return [results, /^LockLostError.*stolen.*,LockLostError.*no longer held,PawlError.*different kind of store/];
  },
  async "a lock that is not renewed expires"(client) {
    const lease = await client.mutex("k", { ttlMs: 6000, autoRenew: false }).acquire();
    return [[await outcome(client.mutex("k").acquire()), await outcome(lease.release())], /^ok,LockLostError.*not renewed in time/];
  },
  async "a loop of requests does not starve the holder's timer"(client) {
    const lock = client.mutex("k");
    for (const isHeld of [lock.locked, async () => (await outcome(lock.run(nothing, TRY))) !== "ok"]) {
      void sleep(20, await lock.acquire()).then((lease) => lease.release());
      for (const end = Date.now() + 60_000; await isHeld(); ) assert.ok(Date.now() < end, "the holder's timer never fired");
    }
    return ["ok", /ok/];
  },
  async "long durations and odd keys work"(client) {
    const keys = ["a{b", "a}b{", "{}", "a\nb", "é", "🔒", "pawl.x", "__proto__", "x".repeat(65_536)];
    const locks = [client.mutex("k", { ttlMs: 365 * 24 * HOUR }), client.once("j", 31 * 24 * HOUR), ...keys.map((key) => client.mutex(key))];
    return [await Promise.all(locks.map((lock) => outcome(lock.acquire()))), /^(ok,)+ok$/];
  },
  async "invalid requests are rejected"(client) {
    const tooLong = 400 * 24 * HOUR + 61_500;
    const locks = [client.mutex(""), client.mutex("é".repeat(32_769)), client.mutex("k", { ttlMs: 99 }), client.mutex("k", { ttlMs: tooLong }),
      client.once("k", tooLong), client.semaphore("k", 2 ** 31)];
    const results = await Promise.all([...locks.map((lock) => lock.acquire()), locks[0].locked(), client.lose("k")].map(outcome));
    await assert.rejects(client.mutex("\ud800").acquire(), /^PawlError: .*half of a surrogate pair/);
    return [results.join("\n"), /^(PawlError: .*\n){2}(RangeError: .*\n){3}(PawlError: .*\n?){3}$/];
  },
  async "tokens are the wall clock in microseconds"(client) {
    const { token } = await client.mutex("k").acquire();
    return [Math.abs(Number(token) / 1000 - Date.now()) < HOUR, /true/];
  },
};

for (const [name, play] of Object.entries(CASES)) {
  test(name, { timeout: 120_000 }, async (t) => {
    const [[got], [want, pattern]] = await Promise.all((await openBoth(t)).map((client) => play(client, t)));
    assert.deepEqual(got, want);
    assert.match(String(got), pattern);
  });
}

test("the same labels are valid", { timeout: 120_000 }, async (t) => {
  for (const label of ["", "ann lee/ü🔒", "x".repeat(513), "a\nb", 7]) {
    const play = (client) => client.mutex("k").run(() => client.mutex("k", TRY).acquire()).catch((error) => error.name);
    const [got, want] = await Promise.all((await openBoth(t, { label })).map(play));
    assert.equal(got, want, `label ${label}`);
  }
});

/** Plays calls on one client. It names each lease and waiter after the step that asked for it. */
class Player {
  leases = new Map();
  waiters = new Map();
  handles = [];
  #results = {};
  #step = 0;
  /** The step during which each token was granted. */
  #grantedIn = new Map();

  constructor(client) {
    this.client = client;
  }

  async play(step, { call, key, kind, pick }) {
    const { client } = this;
    this.#step = step;
    const lock = [client.mutex(key, LONG), client.readLock(key, LONG), client.readLock(key, LONG),
      client.semaphore(key, 2, LONG), client.semaphore(key, 3, LONG),
      client.semaphore(key, 3, { ...LONG, weight: 2 }), client.semaphore(key, 3, { ...LONG, weight: 3 }), client.once(key, 2 * HOUR, LONG)][kind];
    const choose = (values) => values[pick % values.length];
    const lease = choose([...this.leases.values()].sort((a, b) => b.step - a.step).slice(0, 4))?.lease;
    const keep = (granted) => {
      this.leases.set(step, { step, lease: granted });
      if (!this.#grantedIn.has(granted.token)) this.#grantedIn.set(granted.token, this.#step);
    };
    const calls = {
      try: () => lock.acquire(TRY).then(keep),
      timeOut: () => lock.acquire({ waitMs: 5 }).then(keep),
      wait: () => kind < 7 && this.waiters.size < MOST_WAITERS && this.#wait(step, lock, keep), // Waiting onces race.
      abort: () => choose([...this.waiters.values()])?.(),
      occupy: () => client.occupy(key).then(keep),
      release: () => choose([...this.leases.values()].sort((a, b) => a.step - b.step).filter((one) => isValid(one.lease)))?.lease.release(),
      releaseAgain: () => lease?.release(),
      allowRetry: async () => lease?.allowRetry(),
      renew: () => lease?.renew(),
      detach: () => lease?.detach().then((handle) => void this.handles.push(handle)),
      resume: () => this.handles.length > 0 && client.resume(choose(this.handles.slice(-2))).then(keep),
      lose: () => client.lose(key),
      locked: () => lock.locked(),
      holders: async () => this.#listed(await lock.holders()),
    };
    this.#results[step] = await Promise.resolve(calls[call]()).catch((error) => [describe(error), error.holder && this.#name(error.holder)]);
  }

  /** An error names the holder that expires last. This gives the shares that were just granted together a fixed order of expiry. */
  async renewLatestGrants() {
    const latest = [...this.leases.values()].filter(({ lease }) => this.#grantedIn.get(lease.token) === this.#step);
    if (latest.length < 2) return;
    for (const { lease } of latest.sort((a, b) => a.step - b.step)) await lease.renew();
  }

  get state() {
    const leases = Object.fromEntries([...this.leases].map(([step, { lease }]) => [step, lease.signal.reason?.message]));
    return { results: this.#results, leases, waiters: [...this.waiters.keys()] };
  }

  #wait(step, lock, keep) {
    const stop = new AbortController();
    const ended = lock.acquire({ signal: stop.signal }).then(keep, describe).finally(() => this.waiters.delete(step));
    this.waiters.set(step, () => (stop.abort(), ended));
  }

  /** Returns the steps that granted the holders, in the listed order, and the holders' names. One step grants its shares in any order. */
  #listed(holders) {
    return [holders.map(({ token }) => this.#grantedIn.get(token)), holders.map((holder) => this.#name(holder)).sort()];
  }

  #name({ label, token }) {
    return `${label} of the steps ${[...this.leases.values()].filter(({ lease }) => lease.token === token).map(({ step }) => step)}`;
  }
}

function isValid(lease) {
  try {
    lease.check();
    return true;
  } catch {
    return false;
  }
}

const CALLS = ["try", "try", "try", "timeOut", "wait", "wait", "wait", "abort", "occupy", "release", "release", "release", "release",
  "releaseAgain", "allowRetry", "renew", "detach", "resume", "resume", "lose", "locked", "holders"];

// The store in this process needs no timer for these calls, so it settles within a fixed number of turns.
// The binary must then reach the same state, with all waiters in its queues, before the next call.
test("random calls have the same results", { timeout: 600_000 }, async (t) => {
  const inspections = t.mock.method(HttpStore.prototype, "lock").mock;
  async function countQueued(client) {
    inspections.resetCalls();
    for (const key of KEYS) await client.mutex(key).locked();
    const responses = await Promise.all(inspections.calls.map(({ result }) => result.catch(() => ({ waiting: 0 }))));
    return responses.reduce((sum, { waiting }) => sum + waiting, 0);
  }

  for (let seed = 1; seed <= 25; seed++) {
    let state = seed * 7919;
    const random = (n) => (state = (state * 48_271) % 2_147_483_647) % n;
    const kinds = [random(8), random(8), random(8)]; // With few kinds, rare sequences of one kind come up.
    const [ours, binary] = (await openBoth(t)).map((client) => new Player(client));
    for (let step = 0; step < 60; step++) {
      const move = { call: CALLS[random(CALLS.length)], key: KEYS[random(KEYS.length)], kind: kinds[random(3)], pick: random(840) };
      await Promise.all([ours.play(step, move), binary.play(step, move)]);
      for (let turn = 0; turn < 4 * MOST_WAITERS; turn++) await nextTurn();
      const { waiters } = ours.state; // Read only now, or a later poll would hide a missed wake-up.
      const hasSettled = async () => isDeepStrictEqual(waiters, binary.state.waiters) && (await countQueued(binary.client)) === waiters.length;
      const where = `seed ${seed}, step ${step}: ${JSON.stringify(move)}`;
      for (const end = Date.now() + 30_000; !(await hasSettled()); await sleep(1)) {
        assert.ok(Date.now() < end, `${where}: got the waiters [${waiters}], want [${binary.state.waiters}]`);
      }
      assert.deepEqual({ where, ...ours.state }, { where, ...binary.state });
      await Promise.all([ours.renewLatestGrants(), binary.renewLatestGrants()]);
    }
    await Promise.all([ours.client.close(), binary.client.close()]);
  }
});
