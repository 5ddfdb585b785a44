// Plays a crowd for test/clients, and prints its time and memory: crowd.mjs URL KIND TASKS.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { closeSync, openSync } from "node:fs";
import { performance } from "node:perf_hooks";
import { argv, resourceUsage, stdout } from "node:process";
import { setImmediate as nextTurn } from "node:timers/promises";

import { Client } from "pawlock";

import { target } from "./redis/target.mjs";

const [url, kind, tasks] = argv.slice(2);
const store = target(url);
const connect = () => new Client(store, { retryMs: 120_000 }); // The machine may be starved.
const [client, prefix, held] = [connect(), randomUUID(), new Set()];
const mutex = (key, of = client) => of.mutex(prefix + key, { ttlMs: 3_600_000 });
const all = (task) => Promise.all(Array.from({ length: Number(tasks) }, (_, i) => task(i)));

async function work(lease) {
  const keys = (lease.leases ?? [lease]).map(({ key }) => key);
  for (const key of keys) assert.ok(!held.has(key) && held.add(key), `${key} has two holders`);
  closeSync(openSync("/dev/null")); // The application needs files too.
  await nextTurn();
  for (const key of keys) held.delete(key);
}

const crowds = {
  "one-key": () => all(() => mutex("k").run(work)),
  "one-key-timed": () => all(() => mutex("k").run(work, { waitMs: 3_600_000 })),
  "hot-keys-timed": () => all((i) => mutex(i % 20).run(work, { waitMs: 3_600_000 })),
  async renewals() {
    const leases = await all((i) => mutex(i).acquire({ autoRenew: false }));
    await all((i) => leases[i].renew());
  },
  tries: () => all((i) => mutex(i).run(work, { waitMs: 0 })),
  clients: () => all((i) => mutex(i, connect()).run(work)),
  async "in-a-row"() {
    for (let i = 0; i < tasks; i++) await mutex("k").run(() => {});
  },
  // Waiters for busy keys fill the caps, and stay until multis that overlap have finished.
  async multis() {
    const busy = await all((i) => mutex(`busy${i}`).acquire());
    const waiters = all((i) => mutex(`busy${i}`).run(work));
    await all((i) => client.multi([mutex(`b${i >> 1}`), mutex(`a${(i + 1) >> 1}`), mutex(`c${i}`)]).run(work));
    await Promise.all([waiters, ...busy.map((lease) => lease.release())]);
  },
};

await mutex("own").run(async () => {
  const began = performance.now();
  await crowds[kind]();
  stdout.write(`${(performance.now() - began) / 1000} s ${resourceUsage().maxRSS / 1024} MB\n`);
});
