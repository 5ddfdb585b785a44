// A holder must reconnect and renew while each turn of its event loop takes 40 s: busy.mjs URL KEY.
// The clocks of the package and the library then run 1,000 times too fast, so a turn really takes 40 ms.
import { readFileSync } from "node:fs";
import { argv, env, stdout } from "node:process";
import { setImmediate } from "node:timers";
import { setImmediate as nextTurn } from "node:timers/promises";

import { Client, UnavailableError } from "pawlock";

import { packageTimers } from "../internals.mjs";
import { isIORedis, target } from "./target.mjs";

const SPEED = 1000;
const STEP = 40;
const WEEK = 7 * 24 * 3_600_000;
const [url, key] = argv.slice(2);

function settings(connectTimeout) {
  const [ca, cert, key] = [env.CA, env.CERT, env.KEY].map((file) => readFileSync(file));
  const tls = { ca, cert, key };
  if (!isIORedis) return { socket: { tls: true, ...tls, connectTimeout } };
  return { tls, connectTimeout, sentinelTLS: tls, enableTLSForSentinelMode: true, redisOptions: { tls, connectTimeout } };
}

function speedUpClocks() {
  for (const [owner, name] of [[globalThis, "setTimeout"], [packageTimers, "setTimeout"], [packageTimers, "setInterval"]]) {
    const real = owner[name];
    owner[name] = (callback, ms, ...args) => real(callback, ms / SPEED, ...args);
  }
  const { now } = packageTimers;
  const began = now();
  packageTimers.now = () => began + (now() - began) * SPEED;
}

let busy = true;
function step() {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, STEP);
  if (busy) setImmediate(step);
}

async function renew(lease) {
  for (const end = Date.now() + 30_000; ; await nextTurn()) {
    try {
      return await lease.renew();
    } catch (error) {
      if (!(error instanceof UnavailableError) || Date.now() > end) throw error;
    }
  }
}

// A socket's timeout keeps real time. A once needs two scripts for each renewal.
const client = new Client(target(url, settings(STEP - 1)), { retryMs: WEEK });
const lease = await client.once(key, WEEK, { ttlMs: WEEK, autoRenew: false }).acquire();
speedUpClocks();
step();
await renew(lease);
for (let turn = 0; turn < 15; turn++) await nextTurn(); // The idle connection ends.
await renew(lease);
busy = false;
stdout.write("done\n");
