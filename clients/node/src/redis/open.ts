import { inspect } from "node:util";

import type { RedisOptions } from "../types.js";
import { MAX_TTL } from "./backend.js";
import type { Library } from "./library.js";
import { RedisStore } from "./store.js";

// A program may make a client for each request. Those with the same Redis client and options share one store.
const stores = new WeakMap<object, Map<string, RedisStore>>();

/** Throws a TypeError or a RangeError if other clients could not share its locks. Call close on the result once. */
export function openRedisStore(library: Library, { prefix = "lock:", quarantineMs = 0, allowEviction = false }: RedisOptions): RedisStore {
  if (typeof prefix !== "string") throw new TypeError(`prefix is ${inspect(prefix)}: pass a string`);
  if (typeof allowEviction !== "boolean") throw new TypeError(`allowEviction is ${inspect(allowEviction)}: pass true or false`);
  if (!Number.isInteger(quarantineMs) || quarantineMs < 0 || quarantineMs > MAX_TTL) {
    throw new RangeError(`quarantineMs is ${inspect(quarantineMs)}: pass a whole number of milliseconds, at least your longest ttlMs`);
  }
  if (quarantineMs && library.sharded) throw new TypeError("a quarantine does not protect Redis Cluster: remove quarantineMs");
  if (!prefix.startsWith(library.keyPrefix)) {
    const whole = JSON.stringify(library.keyPrefix + prefix);
    throw new TypeError(`the Redis client has a keyPrefix: pass { prefix: ${whole} }, and give all other clients of these locks that prefix`);
  }
  const problem = library.checkDatabase();
  if (problem) throw new TypeError(problem);

  const known = stores.get(library.client) ?? new Map<string, RedisStore>();
  const settings = `${quarantineMs} ${allowEviction} ${prefix}`;
  const store = known.get(settings) ?? new RedisStore(library, { prefix, quarantineMs, allowEviction });
  stores.set(library.client, known.set(settings, store));
  store.users++;
  return store;
}
