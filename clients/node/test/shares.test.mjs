// The order of shares in a MemoryClient, and nested read locks.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";

import { LockHeldError, MemoryClient, UnavailableError } from "pawlock";

import { Line, MemoryStore } from "./internals.mjs";

test("a share passes only waiters that it does not delay", () => {
  for (const [holders, ahead, capacity, want] of [
    [[3], [3], 3, true], [[3], [3, 3], 3, false], [[], [9, 1], 9, false], [[], [9], 1, false],
    [[9], [2], 9, false], [[9], [9], 2, false], [[1], [9], 9, false], [[2, 2], [], 9, true],
  ]) {
    const [line, own] = [new Line(), { id: "own", weight: 1, capacity, token: 0 }];
    [...holders, ...ahead].forEach((capacity, id) => line.add({ id, weight: 1, capacity, token: Number(id < holders.length) }));
    const asNewcomer = line.hasRoom(own);
    line.add(own);
    line.add({ id: "a later writer", weight: 1, capacity: 1, token: 0 });
    assert.deepEqual([asNewcomer, line.hasRoom(own)], [want, want], JSON.stringify({ holders, ahead, capacity }));
  }
});

const nothing = () => {};
const read = (client) => client.readLock("k").run(nothing);

/** Calls inner under a read lock, while a writer waits. */
async function behindAWriter(inner) {
  const client = new MemoryClient();
  let writer;
  await client.readLock("k").run(async (lease) => {
    writer = client.writeLock("k").acquire();
    for (let i = 0; i < 20; i++) await nextTurn();
    await inner(client, lease);
  });
  await (await writer).release();
}

for (const [name, inner] of [
  ["a read lock", read],
  ["a multi", (client) => client.multi([client.mutex("a"), client.readLock("k")]).run(nothing)],
]) {
  test(`${name} that is nested behind a writer rejects with LockHeldError`, { timeout: 120_000 }, async () => {
    await behindAWriter(async (client, lease) => {
      const error = await (async () => await inner(client))().catch((reason) => reason);
      assert.ok(error instanceof LockHeldError, String(error));
      assert.match(error.message, /"k": a writer waits/);
      assert.equal(error.holder.token, lease.token);
    });
  });
}

test("a read lock that the run does not await waits for the writer", async () => {
  let reader;
  await behindAWriter(async (client) => {
    reader = read(client);
    for (let i = 0; i < 20; i++) await nextTurn();
  });
  await reader;
});

test("a nested read lock has its own lease, and outlasts an outage like a waiter", async (t) => {
  const lock = new MemoryClient({ retryMs: 0 }).readLock("k");
  const inner = await lock.run(async () => {
    t.mock.method(MemoryStore.prototype, "acquire", () => Promise.reject(new UnavailableError("down")), { times: 2 });
    return await lock.acquire();
  });
  assert.doesNotThrow(inner.check);
});
