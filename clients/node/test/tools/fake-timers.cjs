// What must work under the fake timers of any test runner. STORE selects the client.
const assert = require("node:assert/strict");
const { setTimeout: realSleep } = require("node:timers/promises");

const HOUR = 3_600_000;

function openClient() {
  const { Client, MemoryClient } = require("pawlock");
  const { STORE: url, REDIS_LIBRARY: path } = process.env;
  if (!url) return new MemoryClient();
  if (!path) return new Client(url);
  const library = require(path);
  return new Client(library.Cluster ? new library.Redis(url, { lazyConnect: true }) : library.createClient({ url }));
}

/** Loads the package before or after it calls fake with FAKE_OPTIONS, as FAKE says. advance moves the fake clock. */
module.exports = async function lockUnderFakeTimers(fake, advance) {
  if (process.env.FAKE === "after-import") require("pawlock");
  fake(process.env.FAKE_OPTIONS && JSON.parse(process.env.FAKE_OPTIONS));
  const { DeadlockError, LockHeldError } = require("pawlock");
  const client = openClient();
  const lock = client.mutex("k");

  // Fake time expires no lease, and times out no request.
  for (const held of [lock, client.multi([lock, client.readLock("r")]), client.election("k")]) {
    await held.run(async (lease) => {
      await advance(HOUR);
      lease.check();
      await assert.rejects(lock.acquire(), DeadlockError);
    });
  }
  const resumed = await client.resume(await lock.run((lease) => lease.detach()));
  const waiter = lock.run(() => "served", { waitMs: HOUR });
  await realSleep(50);
  await advance(2 * HOUR);
  await resumed.release();
  assert.equal(await waiter, "served");

  // No caller of a hot key waits for a fake timer, whether the holds are short enough for hand-overs or not.
  for (const waitMs of [Infinity, HOUR]) {
    await Promise.all([0, 0, 0, 30, 0].map((holdMs) => lock.run(() => holdMs && realSleep(holdMs), { waitMs })));
  }

  // Real time still ends a queued wait and a lease, while the fake clock stands still.
  const rival = await lock.acquire();
  const first = lock.acquire({ maxHoldMs: 200 });
  await assert.rejects(lock.acquire({ waitMs: 50 }), LockHeldError);
  await rival.release();
  const { signal } = await first;
  let notified = false; // Unlike the properties of the signal, a listener needs the timer.
  signal.addEventListener("abort", () => (notified = true));
  while (!notified) await realSleep(10);
  await client.close();
};
