// Callers of two clients hand one key over throughout a failover: hot-key-failover.mjs URL KEY.
// It prints "handing over" once they do, and expects a line of input when the master has been replaced.
import assert from "node:assert/strict";
import { once } from "node:events";
import { argv, stdin, stdout } from "node:process";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";

import { Client, LockLostError } from "pawlock";

import { target } from "./redis/target.mjs";

const [url, key] = argv.slice(2);
// If the failover loses a write, the new master pauses for this TTL.
const clients = [0, 1].map(() => new Client(target(url), { ttlMs: 8000 }));
const handOvers = new Map();
const holders = new Set();
let lastToken = 0n;
let isOver = false;

async function work(client, lease) {
  // A lease that has expired in a freeze has told its holder to stop.
  if (lease.signal.aborted) return;
  const rivals = [...holders].filter(({ signal }) => !signal.aborted);
  assert.deepEqual(rivals.map(({ token }) => token), [], `got another holder beside ${lease.token}`);
  assert.ok(lease.token > lastToken, `got the token ${lease.token} after ${lastToken}`);

  // Redis takes its tokens from its clock, so only a hand-over gives the very next one.
  if (lease.token === lastToken + 1n) handOvers.set(client, (handOvers.get(client) ?? 0) + 1);
  lastToken = lease.token;

  holders.add(lease);
  await nextTurn();
  holders.delete(lease);
}

async function call(client) {
  while (!isOver) {
    await client.mutex(key).run((lease) => work(client, lease)).catch((error) => {
      const isPlainLoss = error instanceof LockLostError && !(error.cause instanceof assert.AssertionError);
      if (!isPlainLoss) throw error;
    });
  }
}

/** Waits until each client has made more hand-overs than one streak can. */
async function awaitStreaks() {
  handOvers.clear();
  while (!clients.every((client) => handOvers.get(client) > 16)) await sleep(10);
}

const callers = Promise.all(clients.flatMap((client) => [call(client), call(client), call(client), call(client)]));
await awaitStreaks();
stdout.write("handing over\n");
await once(stdin, "data");
stdin.destroy();

await awaitStreaks();
isOver = true;
await callers;
await Promise.all(clients.map((client) => client.close()));
