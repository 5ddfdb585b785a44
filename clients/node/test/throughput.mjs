// A load process of make bench-throughput: throughput.mjs ioredis|url LIBRARY REDIS-URL CALLERS.
// For each line of its input, it locks new keys for that many milliseconds, and prints the number of locks.
// If the line also has a key, it holds that key for 1 ms each time, and prints the longest wait too.
// WAIT_SECONDS is pawl's wait limit.
import { performance } from "node:perf_hooks";
import process from "node:process";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

const [mode, library, url, callers] = process.argv.slice(2);
const JOB_INTERVAL = 3_600_000;
const NOTHING_TO_RELEASE = { release() {} };
const libraries = {
  "pawl": () => openPawl((client, key) => client.mutex(key).acquire()),
  "pawl-quarantine": () => openPawl((client, key) => client.mutex(key).acquire(), { quarantineMs: 60_000 }),
  "pawl-multi": () => openPawl((client, key) => client.multi([client.mutex(`${key}/0`), client.mutex(`${key}/1`)]).acquire()),
  "pawl-once": () => openPawl((client, key) => client.once(key, JOB_INTERVAL).run(() => NOTHING_TO_RELEASE)),
  "node-redlock": () => openRedlock((key) => [key]),
  "node-redlock-multi": () => openRedlock((key) => [`${key}/0`, `${key}/1`]),
  "set-nx": openSetNX,
};
const acquire = await libraries[library]();
let [locks, longestWait] = [0, 0];

for await (const line of createInterface({ input: process.stdin })) {
  const [ms, key] = line.split(" ");
  const [before, end] = [locks, performance.now() + Number(ms)];
  longestWait = 0;
  await Promise.all(Array.from({ length: Number(callers) }, () => (key ? competeUntil(end, key) : lockUntil(end))));
  process.stdout.write(`${locks - before} ${longestWait}\n`);
}
process.exit(); // The connection of ioredis would keep the process alive.

async function lockUntil(end) {
  while (performance.now() < end) {
    const lease = await acquire(`order/${++locks}`);
    await lease.release();
  }
}

async function competeUntil(end, key) {
  for (let began; (began = performance.now()) < end; locks++) {
    const lease = await acquire(key);
    longestWait = Math.max(longestWait, performance.now() - began);
    await sleep(1);
    await lease.release();
  }
}

async function openPawl(lock, options = {}) {
  const { Client } = await import("pawlock");
  const waitMs = Number(process.env.WAIT_SECONDS ?? Infinity) * 1000;
  const client = new Client(mode === "url" ? url : new (await import("ioredis")).default(url), { waitMs, ...options });
  return (key) => lock(client, key);
}

async function openRedlock(keysOf) {
  const [{ default: Redis }, { default: Redlock }] = await Promise.all([import("ioredis"), import("redlock")]);
  const redlock = new Redlock([new Redis(url)], { retryCount: -1 });
  return (key) => redlock.acquire(keysOf(key), 30_000);
}

async function openSetNX() {
  const redis = new (await import("ioredis")).default(url);
  return async (key) => {
    if (!(await redis.set(`job:${key}`, 1, "PX", JOB_INTERVAL, "NX"))) throw new Error(`the job ${key} was skipped`);
    return NOTHING_TO_RELEASE;
  };
}
