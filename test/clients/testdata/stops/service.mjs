// The Node service of stops_linux_test.go. Arguments: the store's URL, how it stops.
import console from "node:console";
import { once } from "node:events";
import process from "node:process";

import { Client } from "pawlock";

import { target } from "./redis/target.mjs"; // of the installed project, in which the test runs this code

const TTL = 7_200_000;
const PERIOD = 3_600_000;

const [url, how] = process.argv.slice(-2);
const client = new Client(target(url));
const mutex = (key) => client.mutex(key, { ttlMs: TTL });
const job = (key) => client.once(key, PERIOD, { ttlMs: TTL, waitMs: Infinity });
const locks = {
  mutex: mutex("mutex"),
  multi: client.multi([mutex("multi/a"), mutex("multi/b")]),
  once: job("once"),
  job: client.multi([job("job/a"), mutex("job/b")]),
  election: client.election("election", { ttlMs: TTL }),
};

const stop = new AbortController();
const finish = once(process.stdin, "data", { signal: stop.signal });
finish.catch(() => {}); // No work awaits it while the service waits for its locks.

async function work(name, { signal }) {
  console.log(`working ${name}`);
  await Promise.race([finish, once(signal, "abort")]);
  console.log(`finished ${name}`);
}

const ended = Promise.allSettled(Object.entries(locks).map(([name, lock]) => lock.run((lease) => work(name, lease), { signal: stop.signal })));

process.once("SIGTERM", async () => {
  console.log("stopping");
  if (how === "work first") {
    stop.abort();
    await ended;
  }
  await client.close();
  process.exit(143);
});
