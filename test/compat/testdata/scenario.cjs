// Sends each kind of request that the package has. It may use only what the last release has.
//
//   scenario.cjs PACKAGE URL PROGRAM
const assert = require("node:assert/strict");

const [root, url, program] = process.argv.slice(2);
const { Client, LockHeldError, LockLostError, MemoryClient } = require(root);

async function main() {
  const client = new Client(url, { program, label: "me" });
  const lock = client.mutex("k", { ttlMs: 3_600_000 });
  const first = await lock.acquire();
  await assert.rejects(lock.acquire({ waitMs: 50 }), (error) => error instanceof LockHeldError && error.holder.label === "me");
  assert.equal((await client.election("k").leader()).token, first.token);
  await assert.rejects(client.mutex("k").acquire({ signal: AbortSignal.timeout(200) }), { name: "TimeoutError" });

  const waiter = lock.run(({ token }) => token);
  const handle = await first.detach();
  await (await client.resume(handle)).release();
  assert.ok((await waiter) > first.token);
  await assert.rejects(client.resume(handle), LockLostError);

  const shares = client.multi([client.semaphore("s", 2), client.readLock("r")], { waitMs: 0 });
  await shares.run(() => shares.run(() => assert.rejects(shares.acquire(), LockHeldError)));
  assert.equal(await client.writeLock("r").locked(), false);

  const once = client.once("o", 3_600_000);
  await once.run((lease) => lease.allowRetry());
  await once.run(() => {});
  await assert.rejects(once.acquire(), LockHeldError);
  await client.close();

  const memory = new MemoryClient({ program });
  await assert.rejects(memory.mutex("k").run(() => memory.lose("k")), LockLostError);
  await memory.close();
  console.log("done");
}

main();
