// Checks weighted permits: weights.mjs URL. Without a URL it uses a MemoryClient.
import assert from "node:assert/strict";
import { argv } from "node:process";

import { Client, DeadlockError, LockHeldError, MemoryClient } from "pawlock";

import { target } from "./redis/target.mjs";

const options = { ttlMs: 3_600_000, waitMs: 0 };
const client = argv[2] ? new Client(target(argv[2]), options) : new MemoryClient(options);
const permit = (weight, slots = 5) => client.semaphore("weighted", slots, { weight });
const weights = async () => (await permit(1).holders()).map(({ weight }) => weight);
const WAIT = { waitMs: 120_000 };

// The weights add up, in an acquire and in locked.
const three = await permit(3).acquire();
assert.deepEqual([await permit(2).locked(), await permit(3).locked()], [false, true]);
await assert.rejects(permit(3).acquire(), (error) => error instanceof LockHeldError && error.holder.weight === 3);
const one = await permit(undefined).acquire();
assert.deepEqual(await weights(), [3, 1]);
await one.release();

// A multi takes the weight too.
await assert.rejects(client.multi([client.mutex("beside"), permit(3)]).acquire(), LockHeldError);
await client.multi([client.mutex("beside"), permit(2)], WAIT).run(async () => assert.deepEqual(await weights(), [3, 2]));

// A handle keeps it, and a waiter gets the slots that a release frees.
const resumed = await client.resume(await three.detach());
await resumed.renew();
assert.deepEqual(await weights(), [3]);
const waiter = permit(4).acquire(WAIT);
await resumed.release();
const four = await waiter;
assert.deepEqual(await weights(), [4]);
await four.release();

// All slots together exclude even a lock that names more slots.
await permit(5).run(async () => {
  assert.deepEqual([await weights(), await permit(1, 99).locked()], [[undefined], true]);
  await assert.rejects(permit(1, 99).acquire(), LockHeldError);
  await assert.rejects(async () => await permit(1, 99).acquire(WAIT), DeadlockError);
});

// A nested call waits for itself only if the enclosing weights leave no room.
await permit(3).run(async () => {
  await permit(2).run(() => {}, WAIT);
  await assert.rejects(async () => await permit(3).acquire(WAIT), (error) => error instanceof DeadlockError && error.holder.weight === 3);
});

// A new permit that does not fit beside the client's own tells their holder of its loss, also if that was resumed.
const forced = await client.resume(await (await permit(3).acquire()).detach());
await client.forceRelease("weighted", (await permit(1).holders())[0]);
await permit(3).run(() => assert.equal(forced.signal.aborted, true));

assert.deepEqual(await weights(), []);
await client.close();
