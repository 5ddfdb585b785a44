// A load process of make bench-throughput: throughput.mjs pawl|node-redlock REDIS-URL CALLERS.
// For each line of its input, it locks new keys for that many milliseconds, and prints the number of locks.
import { performance } from "node:perf_hooks";
import process from "node:process";
import { createInterface } from "node:readline";

const [library, url, callers] = process.argv.slice(2);
const acquire = await (library === "pawl" ? openPawl() : openRedlock());
let keys = 0;

for await (const line of createInterface({ input: process.stdin })) {
  const [before, end] = [keys, performance.now() + Number(line)];
  await Promise.all(Array.from({ length: Number(callers) }, () => lockUntil(end)));
  process.stdout.write(`${keys - before}\n`);
}
process.exit(); // The connection of ioredis would keep the process alive.

async function lockUntil(end) {
  while (performance.now() < end) {
    const lease = await acquire(`order/${++keys}`);
    await lease.release();
  }
}

async function openPawl() {
  const { Client } = await import("pawlock");
  const client = new Client(url);
  return (key) => client.mutex(key).acquire();
}

async function openRedlock() {
  const [{ default: Redis }, { default: Redlock }] = await Promise.all([import("ioredis"), import("redlock")]);
  const redlock = new Redlock([new Redis(url)]);
  return (key) => redlock.acquire([key], 30_000);
}
