// The application's Cluster is connected when one of its startup names stops resolving: startup-names.mjs PORT.
import { argv, stdout } from "node:process";

import { Client } from "pawlock";

import { library } from "./target.mjs";

const names = new Set(["first.test", "second.test"]);
const dnsLookup = (name, callback) => {
  if (names.has(name)) callback(null, "127.0.0.1");
  else callback(new Error(`getaddrinfo ENOTFOUND ${name}`));
};
const redis = new library.Cluster([...names].map((host) => ({ host, port: Number(argv[2]) })), { dnsLookup });
redis.on("error", () => {}); // It reconnects after a stall, and would print why.
await redis.get("k");
names.delete("second.test");

await new Client(redis).mutex("k", { ttlMs: 3_600_000, waitMs: 60_000 }).run(() => {});
redis.disconnect();
stdout.write("done\n");
