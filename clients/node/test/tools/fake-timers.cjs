// What must work under the fake timers of any test runner. The program pawl must be in PATH.
const assert = require("node:assert/strict");
const { setTimeout: realSleep } = require("node:timers/promises");

const HOUR = 3_600_000;

/** Loads the package before or after it calls fake, as FAKE says. advance moves the fake clock. */
module.exports = async function lockUnderFakeTimers(fake, advance) {
  if (process.env.FAKE === "after-import") require("pawlock");
  fake();
  const { DeadlockError, LockHeldError, MemoryClient } = require("pawlock");
  const client = new MemoryClient();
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

  // Real time still ends a queued wait and a lease, while the fake clock stands still.
  const rival = await client.occupy("k");
  const first = lock.acquire({ maxHoldMs: 200 });
  await assert.rejects(lock.acquire({ waitMs: 50 }), LockHeldError);
  await rival.release();
  const { signal } = await first;
  while (!signal.reason) await realSleep(10); // Unlike aborted, reason does not read the clock.
  await client.close();
};
