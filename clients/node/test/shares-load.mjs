// A load process of make bench-shares: shares-load.mjs pawl|redis-semaphore REDIS-URL KEY PERMITS WAIT-MS.
// Its input is a JSON array of calls, with the times Arrival and Hold in nanoseconds. It prints that array again, with
// Granted and Released for each call that got a permit.
import { performance } from "node:perf_hooks";
import process from "node:process";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

const [library, url, key, permits, waitMs] = process.argv.slice(2);
const redis = new (await import("ioredis")).default(url);
const acquire = await (library === "pawl" ? openPawl() : openRedisSemaphore());
const calls = await json(process.stdin);
await (await acquire()).release(); // connects, and loads the scripts

const began = performance.now();
const elapsed = () => Math.round((performance.now() - began) * 1e6);
await Promise.all(calls.map(async (call) => {
  await sleep(Math.max(call.Arrival - elapsed(), 0) / 1e6);
  const permit = await acquire();
  if (!permit) return;
  call.Granted = elapsed();
  await sleep(call.Hold / 1e6);
  call.Released = elapsed();
  await permit.release();
}));
process.stdout.write(JSON.stringify(calls), () => process.exit());

async function openPawl() {
  const { Client, LockHeldError } = await import("pawlock");
  const semaphore = new Client(redis).semaphore(key, Number(permits), { waitMs: Number(waitMs) });
  return () => semaphore.acquire().catch((error) => {
    if (!(error instanceof LockHeldError)) throw error;
  });
}

async function openRedisSemaphore() {
  const { Semaphore } = await import("redis-semaphore");
  return async () => {
    const semaphore = new Semaphore(redis, key, Number(permits), { acquireTimeout: Number(waitMs) });
    return (await semaphore.tryAcquire()) ? semaphore : undefined;
  };
}
