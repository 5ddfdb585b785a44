// Checks lock.holders() on a store: holders.mjs URL. Without a URL it uses a MemoryClient.
import assert from "node:assert/strict";
import { argv, stdout } from "node:process";
import { setTimeout as sleep } from "node:timers/promises";

import { Client, LockHeldError, MemoryClient } from "pawlock";

import { target } from "./redis/target.mjs";

const HOUR = 3_600_000;
const LONG = { ttlMs: HOUR };
const client = argv[2] ? new Client(target(argv[2]), { label: "ann lee" }) : new MemoryClient({ label: "ann lee" });

const SHARE = { weight: 1 };

async function wantHolders(lock, leases, more = {}) {
  const { holders } = lock; // It needs no this.
  const got = await holders();
  assert.deepEqual(got.map(({ leftMs, ...rest }) => ({ ...rest, left: leftMs > HOUR / 2 && leftMs <= HOUR })),
    leases.map(({ token }) => ({ label: "ann lee", token, left: true, ...more })));
}

const slots = client.semaphore("slots", 3, LONG);
await wantHolders(slots, []);
const leases = [await slots.acquire(), await slots.acquire(), await slots.acquire()];
await wantHolders(slots, leases, SHARE);
await wantHolders(client.mutex("slots"), leases, SHARE);
await leases.shift().release();
await wantHolders(slots, leases, SHARE);

// Once the writer waits in the store, it blocks a try, although a slot is free.
const writer = client.writeLock("slots", LONG).acquire();
const isBlocked = () => slots.run(() => false, { waitMs: 0 }).catch((error) => error instanceof LockHeldError || Promise.reject(error));
while (!(await isBlocked())) await sleep(10);
await wantHolders(slots, leases, SHARE);
await Promise.all(leases.map((lease) => lease.release()));
await wantHolders(slots, [await writer]);
await (await writer).release();
await wantHolders(slots, []);

const readers = client.readLock("readers", LONG);
await wantHolders(readers, [await readers.acquire(), await readers.acquire()], SHARE);
const job = client.once("job", HOUR);
await wantHolders(job, [await job.run((lease) => lease)]);

await assert.rejects(client.mutex("").holders(), /^PawlError: .*empty/);
await client.close();
await assert.rejects(slots.holders(), /the client is closed/);
stdout.write("done\n");
