// REDIS_LIBRARY is the path of a version of ioredis or node-redis. Without it, tests give Client the URL.
import { createRequire } from "node:module";
import { env } from "node:process";

export const library = env.REDIS_LIBRARY && createRequire(import.meta.url)(env.REDIS_LIBRARY);
export const isIORedis = Boolean(library?.Cluster);

/** Returns what an application would pass to Client. A Redis client is not connected yet. */
export function target(url, settings = {}) {
  if (!library) return url;
  const [, mode, hosts, name] = /^redis\+(\w+):\/\/([^/]*)\/?(.*)/.exec(url) ?? [];
  const nodes = hosts?.split(",").map((address) => ({ host: address.split(":")[0], port: Number(address.split(":")[1]) }));
  const lazy = { lazyConnect: true, ...settings };
  if (mode === "cluster") return new library.Cluster(nodes, lazy);
  if (mode === "sentinel") return new library.Redis({ sentinels: nodes, name, ...lazy });
  return isIORedis ? new library.Redis(url, lazy) : library.createClient({ url, ...settings });
}
