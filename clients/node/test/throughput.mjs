// A load process of make bench-throughput: throughput.mjs ioredis|url pawl|pawl-quarantine|node-redlock REDIS-URL CALLERS.
// For each line of its input, it locks new keys for that many milliseconds, and prints the number of locks.
// If the line also has a key, it holds that key for 1 ms each time, and prints the longest wait too.
import { performance } from "node:perf_hooks";
import process from "node:process";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

const [mode, library, url, callers] = process.argv.slice(2);
const acquire = await (library === "node-redlock" ? openRedlock() : openPawl());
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

async function openPawl() {
  const { Client } = await import("pawlock");
  const options = library === "pawl-quarantine" ? { quarantineMs: 60_000 } : {};
  const client = new Client(mode === "url" ? url : new (await import("ioredis")).default(url), options);
  return (key) => client.mutex(key).acquire();
}

async function openRedlock() {
  const [{ default: Redis }, { default: Redlock }] = await Promise.all([import("ioredis"), import("redlock")]);
  const redlock = new Redlock([new Redis(url)], { retryCount: -1 });
  return (key) => redlock.acquire([key], 30_000);
}
