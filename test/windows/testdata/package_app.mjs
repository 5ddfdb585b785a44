// package_app.mjs SCENARIO KEY uses the installed package, and prints what happens.
import assert from "node:assert/strict";
import { execSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, unlinkSync, writeSync } from "node:fs";
import { resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { inspect } from "node:util";
import { Worker } from "node:worker_threads";

import { Client, LockLostError } from "pawlock";

const [scenario, key] = process.argv.slice(2);
const TASKS = 300;
const HOUR = 3_600_000;

const say = (line) => writeSync(1, `${line}\n`);

async function hold(work, ttlMs = HOUR) {
  const keepAlive = setTimeout(() => {}, HOUR);
  await new Client().mutex(key, { ttlMs }).run((lease) => {
    say("held");
    return work(lease);
  }).finally(() => clearTimeout(keepAlive));
  say("released");
}

const scenarios = {
  open() {
    process.env.PATH = process.env.SEARCH ?? "";
    new Client(undefined, { program: process.env.PROGRAM });
    say("opened");
  },

  // The read blocks the event loop, so the release comes before any event about a killed server.
  hold: () => hold(() => readFileSync(0)),

  hold_with_child: () => hold(() => {
    say(`child ${spawn(process.execPath, ["-e", "setTimeout(() => {}, 600_000)"], { detached: true }).pid}`);
    return sleep(HOUR);
  }),

  await_loss: () => hold(({ signal }) => once(signal, "abort"), 12_000),

  await_ctrl_c() {
    const pressed = once(process, "SIGINT");
    return hold(() => pressed);
  },

  // An overlap on the common key would lose an increment.
  async crowd() {
    const client = new Client();
    let served = 0;
    const increment = () => client.mutex(key, { ttlMs: HOUR, waitMs: HOUR }).run(async () => (served = await sleep(1, served + 1)));
    await Promise.all(Array.from({ length: TASKS }, (_, i) => client.mutex(`${key}/${i}`, { ttlMs: HOUR }).run(increment)));
    say(`served ${served}`);
  },

  worker: () => once(new Worker(new URL(import.meta.url), { argv: ["crowd", key] }), "exit"),

  async close() {
    const file = resolve(mkdtempSync("store"), "locks.db");
    for (let i = 0; i < 3; i++) {
      const client = new Client(`sqlite://${file}`);
      await client.mutex(key, { ttlMs: HOUR }).run(() => {});
      await client.close();
      unlinkSync(file);
    }
    say("deleted");
  },

  async describe() {
    const client = new Client();
    const mutex = client.mutex(key, { ttlMs: HOUR });
    await mutex.run(async (lease) => {
      assert(await mutex.locked());
      const error = await mutex.acquire({ waitMs: 0 }).catch((refusal) => refusal);
      say(inspect([client, mutex, lease, error], { depth: null, showHidden: true }));
      say(execSync("set PAWLOCK_"));
    });
  },
};

say(`pid ${process.pid}`);
try {
  await scenarios[scenario]();
} catch (error) {
  if (!(error instanceof LockLostError)) throw error;
  say(`lost ${error.message}`);
}
