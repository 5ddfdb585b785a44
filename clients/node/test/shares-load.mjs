// A load process of make bench-shares and make bench-overload:
//   shares-load.mjs pawl|pawl-signal|redis-semaphore REDIS-URL KEY PERMITS WAIT-MS
// Its input is a JSON array of calls, with the times Arrival and Hold in nanoseconds. It prints that array again, with
// Granted and Released for each call that got a permit, and BlamedStore for one that failed with a store error.
import { performance } from "node:perf_hooks";
import process from "node:process";
import { json } from "node:stream/consumers";
import { setTimeout as sleep } from "node:timers/promises";

const [library, url, key, permits, waitMs] = process.argv.slice(2);
const redis = new (await import("ioredis")).default(url);
const acquire = await (library === "redis-semaphore" ? openRedisSemaphore() : openPawl());
const calls = await json(process.stdin);
await (await acquire({})).release(); // connects, and loads the scripts

const began = performance.now();
const elapsed = () => Math.round((performance.now() - began) * 1e6);
await Promise.all(calls.map(async (call) => {
  await sleep(Math.max(call.Arrival - elapsed(), 0) / 1e6);
  const permit = await acquire(call);
  if (!permit) return;
  call.Granted = elapsed();
  await sleep(call.Hold / 1e6);
  call.Released = elapsed();
  await permit.release();
}));
process.stdout.write(JSON.stringify(calls), () => process.exit());

async function openPawl() {
  const { Client, LockHeldError, UnavailableError } = await import("pawlock");
  const bySignal = library === "pawl-signal";
  const semaphore = new Client(redis).semaphore(key, Number(permits), bySignal ? {} : { waitMs: Number(waitMs) });
  return (call) => semaphore.acquire(bySignal ? { signal: globalThis.AbortSignal.timeout(Number(waitMs)) } : {}).catch((error) => {
    call.BlamedStore = error instanceof UnavailableError;
    const gaveUp = error instanceof LockHeldError || error.name === "TimeoutError";
    if (!gaveUp && !call.BlamedStore) throw error;
  });
}

async function openRedisSemaphore() {
  const { Mutex, Semaphore } = await import("redis-semaphore");
  return async () => {
    const options = { acquireTimeout: Number(waitMs) };
    const semaphore = permits === "1" ? new Mutex(redis, key, options) : new Semaphore(redis, key, Number(permits), options);
    return (await semaphore.tryAcquire()) ? semaphore : undefined;
  };
}
