// The ioredis client of make partitions: partition-client.mjs KIND@HOST URL TTL-SECONDS KEY...
// It takes the same turns as test/partitions/client, and prints the events of test/partitions/journal.
import { writeSync } from "node:fs";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { Cluster, Redis } from "ioredis";
import { Client, LockHeldError } from "pawlock";

const MAX_TURNS = 20000;
const [name, url, ttlSeconds, ...keys] = process.argv.slice(2);
const ttlMs = ttlSeconds * 1000;
const now = () => Number(process.hrtime.bigint());
const record = (event) => writeSync(1, `${JSON.stringify({ client: name, ...event })}\n`);
const client = connect();

await Promise.all(keys.map(takeTurns));

function connect() {
  const [, scheme, list, master, quarantine] = /^(.*):\/\/([^/?]*)\/?([^?]*)(?:\?quarantine=(\d+)s)?$/.exec(url);
  const nodes = list.split(",").map((address) => ({ host: address.split(":")[0], port: Number(address.split(":")[1]) }));
  const redis = {
    redis: () => new Redis(nodes[0]),
    "redis+sentinel": () => new Redis({ sentinels: nodes, name: master }),
    "redis+cluster": () => new Cluster(nodes),
  }[scheme]();
  redis.on("error", () => {});
  return new Client(redis, quarantine ? { quarantineMs: quarantine * 1000 } : {});
}

async function takeTurns(use) {
  for (let n = 0; n < MAX_TURNS; n++) {
    const { key, waitMs, holdMs } = nextTurn(use, n);
    try {
      await client.mutex(key, { ttlMs, waitMs }).run((lease) => work(key, lease, holdMs));
    } catch (error) {
      record({ at: now(), key, kind: error instanceof LockHeldError ? "rejected" : "failed", error: String(error) });
    }
    await sleep(300);
  }
}

function nextTurn(key, n) {
  if (key === "fresh") return { key: `${key}/${name}/${n}`, waitMs: 2000, holdMs: 0 };
  return { key, waitMs: 3600_000, holdMs: key === "contended" ? 50 + 100 * Math.random() : ttlMs * (2 + Math.random()) };
}

async function work(key, { token, signal }, holdMs) {
  const end = now() + holdMs * 1e6;
  for (let kind = "granted"; ; kind = "holding") {
    const at = now();
    if (signal.aborted) kind = "lost";
    record({ at, key, kind, token: Number(token) });
    if (kind === "lost" || at >= end) return;
    await sleep(50);
  }
}
