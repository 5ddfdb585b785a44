// The load of BenchmarkRecoveryWithTLS, on ioredis: fleet.mjs URL CLIENTS SECONDS.
// It prints a line when the load begins, and then its result.
import { readFileSync } from "node:fs";
import { performance } from "node:perf_hooks";
import { argv, env, stdout } from "node:process";
import { setTimeout as sleep } from "node:timers/promises";

import { Client } from "pawlock";

import { target } from "./target.mjs";

const [url, size, seconds] = argv.slice(2);
const tls = { ca: readFileSync(env.CA), cert: readFileSync(env.CERT), key: readFileSync(env.KEY) };
const settings = { tls, sentinelTLS: tls, enableTLSForSentinelMode: true, redisOptions: { tls } };
const options = { ttlMs: 15_000, waitMs: 3000 };
const [clients, leases, callers] = [[], [], []];
for (let i = 0; i < size; i++) {
  clients.push(new Client(target(url, settings)));
  leases.push(await clients[i].mutex(`leader${i}`, options).acquire());
}
stdout.write("started\n");

const served = Array(Number(seconds)).fill(0);
const [began, perSecond] = [performance.now(), 10 * size];
for (let n = 0; n < seconds * perSecond; n++) {
  const due = began + (1000 * n) / perSecond;
  if (due > performance.now()) await sleep(due - performance.now());
  const count = () => {
    if (performance.now() - due <= 1000) served[Math.floor(n / perSecond)]++;
  };
  callers.push(clients[n % size].mutex(`k${n}`, options).run(count).catch(() => {}));
}
await Promise.all(callers);
stdout.write(`${JSON.stringify({ served, lost: leases.filter((lease) => lease.signal.aborted).length })}\n`);
