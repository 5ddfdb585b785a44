// Times each kind of lock while many others are held: width.mjs URL HELD. It prints lines of a figure and its unit.
import console from "node:console";
import { argv, resourceUsage } from "node:process";
import { performance } from "node:perf_hooks";

import { Client } from "pawlock";

import { target } from "./redis/target.mjs";

const ROUNDS = 500;
const store = target(argv[2]);
const client = new Client(store, { ttlMs: 600_000 });
const kinds = {
  mutex: (key) => client.mutex(key),
  semaphore: (key) => client.semaphore(key, 5),
  read: (key) => client.readLock(key),
  write: (key) => client.writeLock(key),
  once: (key) => client.once(key, 60_000),
  multi: (key) => client.multi([client.mutex(`${key}/a`), client.mutex(`${key}/b`)]),
};

async function milliseconds(work) {
  const began = performance.now();
  await work();
  return performance.now() - began;
}

async function cycle(name, lock) {
  for (let i = 0; i < ROUNDS; i++) await (await lock(`${name}/${i}`).acquire()).release();
}

await cycle("warm-up", kinds.mutex);
let leases;
const acquireAll = async () => {
  leases = await Promise.all(Array.from({ length: Number(argv[3]) }, (_, i) => client.mutex(`held/${i}`).acquire()));
};
console.log(await milliseconds(acquireAll) / 1000, "s/acquire-all");
for (const [name, lock] of Object.entries(kinds)) console.log(await milliseconds(() => cycle(name, lock)) / ROUNDS, `ms/${name}`);
console.log(await milliseconds(() => Promise.all(leases.map((lease) => lease.release()))) / 1000, "s/release-all");
console.log(resourceUsage().maxRSS / 1000, "MB");
await client.close();
store.disconnect?.();
