// Checks release requests, forced releases and the fields of errors: operating.mjs URL. Without a URL it uses a MemoryClient.
import assert from "node:assert/strict";
import { argv } from "node:process";
import { setTimeout as sleep } from "node:timers/promises";

import { Client, DeadlockError, LockHeldError, LockLostError, MemoryClient } from "pawlock";

import { target } from "./redis/target.mjs";

const options = { label: "ann", ttlMs: 3_600_000 };
const client = argv[2] ? new Client(target(argv[2]), options) : new MemoryClient(options);
const failure = (promise) => promise.then(() => assert.fail("got no error"), (error) => error);

// Each holder hears a request, and keeps its lock.
await client.askRelease("slots"); // A free key is no error.
const slots = client.semaphore("slots", 2);
const leases = [await slots.acquire(), await slots.acquire()];
await client.askRelease("slots", "a rebuild");
for (const lease of leases) {
  await lease.renew();
  assert.deepEqual([lease.notice.by, lease.notice.why, lease.noticeSignal.aborted], ["ann", "a rebuild", true]);
  await lease.release();
}
await client.askRelease("slots", "ü".repeat(256));

// No request is dropped unheard. The store rejects further ones, until the first holders have renewed.
const pool = [];
while (pool.length < 20) pool.push(await client.semaphore("pool", 20).acquire());
for (let attempt = 0; attempt < 2; attempt++) {
  await assert.rejects(client.askRelease("pool", "a rebuild"), {
    name: "PawlError", key: "pool", message: /request release of "pool": 4 of 20 holders got no request, because the store keeps only 16 release/,
  });
}
await sleep(5); // Redis can't order a request and a renewal within one millisecond.
for (const lease of pool) await lease.renew();
assert.equal(pool.filter(({ notice }) => notice).length, 16);
await client.askRelease("pool", "now");
for (const lease of pool) {
  await lease.renew();
  assert.equal(lease.notice.why, "now");
  await lease.release();
}

// A forced release hits only the named holder.
const lock = client.mutex("seat/2", { waitMs: 0 });
const first = await lock.acquire();
const [holder] = await lock.holders();
assert.equal(await client.forceRelease("seat/2", holder, "it hangs"), true);
const successor = await lock.acquire();
assert.equal(await client.forceRelease("seat/2", holder), false);
await successor.renew();
await assert.rejects(first.renew(), { name: "LockLostError", key: "seat/2", message: /forced by ann \(it hangs\)/ });
await assert.rejects(client.forceRelease("seat/2", "ann"), { name: "TypeError", message: /lock\.holders/ });

// A mistake in the arguments is not taken for an outage.
for (const call of [(key, why) => client.askRelease(key, why), (key, why) => client.forceRelease(key, holder, why)]) {
  for (const why of ["ü".repeat(257), "x".repeat(5_000_000)]) {
    await assert.rejects(call("seat/2", why), { name: "RangeError", message: /^why of 'seat\/2' has \d+ bytes: pass at most 512$/ });
  }
  await assert.rejects(call("seat/2", null), { name: "TypeError", message: /^why of/ });
  for (const key of [undefined, "", 7]) await assert.rejects(call(key, "why"), { name: "TypeError", message: /^key of .*pass the name of a lock$/ });
}

// The errors of a multi name their key, and the holder of an error can be forced.
const both = client.multi([client.mutex("seat/1"), lock], { waitMs: 0 });
const held = await failure(both.acquire());
assert.ok(held instanceof LockHeldError);
assert.equal(held.key, "seat/2");
assert.equal(await client.forceRelease(held.key, held.holder), true);
const lost = await failure(both.run(async () => {
  await client.forceRelease("seat/2", (await lock.holders())[0]);
  throw new Error("the work has failed too");
}));
assert.ok(lost instanceof LockLostError);
assert.equal(lost.key, "seat/2");

const deadlock = await failure(lock.run(async () => await client.mutex("seat/2").acquire()));
assert.ok(deadlock instanceof DeadlockError);
assert.equal(deadlock instanceof LockHeldError, false); // A retry loop would repeat it for ever.
assert.deepEqual([deadlock.name, deadlock.key, deadlock.holder.label], ["DeadlockError", "seat/2", "ann"]);
await lock.run(async () => await assert.rejects(async () => await lock.acquire(), LockHeldError)); // A try is only busy.

const handle = await (await lock.acquire()).detach();
await (await client.resume(handle)).release();
await assert.rejects(client.resume(handle), { name: "LockLostError", key: "seat/2", message: /no longer held$/ });

for (const ttlMs of [10, 1e12]) await assert.rejects(client.mutex("k", { ttlMs }).acquire(), RangeError);

/** The Locker of @tus/server: a request for an upload asks the one before it to stop. */
const locker = {
  newLock(id) {
    const mutex = client.mutex(`upload/${id}`, { ttlMs: 12_000, waitMs: 120_000 });
    let lease;
    return {
      async lock(signal, requestRelease) {
        await client.askRelease(`upload/${id}`, "another request");
        lease = await mutex.acquire({ signal });
        lease.noticeSignal.addEventListener("abort", requestRelease);
      },
      unlock: () => lease.release(),
    };
  },
};

const [earlier, later] = [locker.newLock("7"), locker.newLock("7")];
const events = [];
await earlier.lock(undefined, () => {
  events.push("asked");
  void earlier.unlock();
});
await later.lock(undefined, () => events.push("the later request was asked"));
events.push("locked");
await later.unlock();
assert.deepEqual(events, ["asked", "locked"]);

await client.close();
