// A process of the ticket shop in make bench-shop: shop.mjs pawl|node-redlock|node-redlock-5ms REDIS-URL BUYERS.
// For each line of its input, it sells for that many milliseconds, and prints the sales, the timeouts and the longest wait.
import { performance } from "node:perf_hooks";
import process from "node:process";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";

import Redis from "ioredis";

const [library, url, buyers] = process.argv.slice(2);
const [SEATS, MOST_SEATS, WORK, WAIT] = [40, 4, 10, 3000];
const random = (n) => Math.floor(Math.random() * n);

/** Resolves to the lock on the keys, or to undefined after a timeout. */
const acquire = library === "pawl" ? await openPawl() : await openRedlock(library.endsWith("5ms") ? 5 : 200);

for await (const line of createInterface({ input: process.stdin })) {
  const end = performance.now() + Number(line);
  const totals = { sales: 0, timeouts: 0, longestWait: 0 };
  await Promise.all(Array.from({ length: Number(buyers) }, () => buyUntil(end, totals)));
  process.stdout.write(`${totals.sales} ${totals.timeouts} ${totals.longestWait}\n`);
}
process.exit(); // The connection of ioredis would keep the process alive.

async function buyUntil(end, totals) {
  for (let began; (began = performance.now()) < end; ) {
    const count = 1 + random(MOST_SEATS);
    const first = random(SEATS - count + 1);
    const lock = await acquire(Array.from({ length: count }, (_, i) => `seat/${first + i}`));
    totals.longestWait = Math.max(totals.longestWait, performance.now() - began);
    if (!lock) {
      totals.timeouts++;
      continue;
    }
    if (performance.now() < end) totals.sales++;
    await sleep(WORK);
    await lock.release();
  }
}

async function openPawl() {
  const { Client, LockHeldError } = await import("pawlock");
  const client = new Client(new Redis(url));
  return (keys) => client.multi(keys.map((key) => client.mutex(key)), { waitMs: WAIT }).acquire().catch((error) => {
    if (!(error instanceof LockHeldError)) throw error;
  });
}

async function openRedlock(pauseMs) {
  const { default: Redlock, ExecutionError } = await import("redlock");
  const redlock = new Redlock([new Redis(url)], { retryCount: 0 }); // It has no wait limit, so the loop below retries.
  return async (keys) => {
    for (const end = performance.now() + WAIT; performance.now() < end; await sleep(pauseMs * (0.5 + Math.random()))) {
      try {
        return await redlock.acquire(keys, 30_000);
      } catch (error) {
        if (!(error instanceof ExecutionError)) throw error;
      }
    }
  };
}
