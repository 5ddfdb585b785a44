// The order of shares in a MemoryClient, and the warning of a nested read lock.
import assert from "node:assert/strict";
import process from "node:process";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";

import { MemoryClient, UnavailableError } from "pawlock";

import { Line, MemoryStore, packageTimers } from "./internals.mjs";

test("a share passes only waiters that it does not delay", () => {
  for (const [holders, ahead, capacity, want] of [
    [[3], [3], 3, true], [[3], [3, 3], 3, false], [[], [9, 1], 9, false], [[], [9], 1, false],
    [[9], [2], 9, false], [[9], [9], 2, false], [[1], [9], 9, false], [[2, 2], [], 9, true],
  ]) {
    const [line, own] = [new Line(), { id: "own", capacity, token: 0 }];
    [...holders, ...ahead].forEach((capacity, id) => line.add({ id, capacity, token: Number(id < holders.length) }));
    const asNewcomer = line.hasRoom(own);
    line.add(own);
    line.add({ id: "a later writer", capacity: 1, token: 0 });
    assert.deepEqual([asNewcomer, line.hasRoom(own)], [want, want], JSON.stringify({ holders, ahead, capacity }));
  }
});

const nothing = () => {};

async function settle() {
  for (let i = 0; i < 20; i++) await nextTurn();
}

/** Calls inner in a run of a read lock, behind a writer that gives up after so many pauses. It returns the warnings. */
async function warningsOf(t, pauses, inner) {
  const [client, timers, giveUp] = [new MemoryClient(), new Set(), new globalThis.AbortController()];
  t.after(() => client.close());
  const { mock } = t.mock.method(process, "emitWarning", nothing);
  t.mock.method(packageTimers, "responseTimeout", (expire) => {
    timers.add(expire);
    return () => timers.delete(expire);
  });
  const passTime = async () => {
    await settle();
    for (let i = 0; i < pauses; i++, await settle()) {
      for (const expire of [...timers]) if (timers.delete(expire)) expire();
    }
    giveUp.abort();
  };
  await client.readLock("k").run(async (lease) => {
    client.writeLock("k", { signal: giveUp.signal }).acquire().catch(nothing);
    await settle();
    await Promise.all([inner(client, lease), passTime()]);
  });
  assert.equal(timers.size, 0);
  return mock.calls.map((call) => call.arguments[0]);
}

const read = (client) => client.readLock("k").run(nothing);

for (const [name, pauses, failures, want, inner] of [
  ["a long wait", 5, 0, 1, read],
  ["a multi", 5, 0, 1, (client) => client.multi([client.mutex("a"), client.readLock("k")]).run(nothing)],
  ["a crowd", 5, 0, 1, (client) => Promise.all([read(client), read(client), read(client)])],
  ["a crowd whose first wait ends after its warning", 6, 0, 2, (client) => {
    const stop = new globalThis.AbortController();
    process.emitWarning.mock.mockImplementation(() => stop.abort());
    const first = async () => await client.readLock("k", { signal: stop.signal }).run(nothing).catch(nothing);
    return Promise.all([first(), read(client), read(client)]);
  }],
  ["a short wait", 1, 0, 0, read],
  ["an outage", 4, 3, 0, read],
  ["a long wait after an outage", 5, 3, 1, read],
  ["a semaphore", 5, 0, 0, (client) => client.semaphore("k", 2).run(nothing)],
  ["a call that the run does not await", 5, 0, 0, (client) => void read(client).catch(nothing)],
  ["an enclosing lease that was released", 5, 0, 0, (client, lease) => Promise.all([
    client.readLock("k", { waitMs: 300 }).acquire().catch(nothing), settle().then(() => lease.release()),
  ])],
]) {
  test(`nested read lock: ${name} gets ${want} warnings`, { timeout: 120_000 }, async (t) => {
    if (failures) t.mock.method(MemoryStore.prototype, "lock", () => Promise.reject(new UnavailableError("down")), { times: failures });
    const warnings = await warningsOf(t, pauses, inner);
    assert.equal(warnings.length, want);
    for (const warning of warnings) assert.match(warning, /read lock "k" is nested.*Use the enclosing run's lease/);
  });
}
