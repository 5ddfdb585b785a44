import { hostname } from "node:os";
import { inspect } from "node:util";

import { Claim } from "./claim.js";
import { LockLostError } from "./errors.js";
import { Server } from "./server.js";
import type { ClientOptions, Lease, Lock, LockOptions } from "./types.js";

/** Makes locks of the pawl serve at url. There is nothing to close. */
export class Client {
  readonly #server: Server;
  readonly #label: string;

  constructor(url: string | URL = "http://localhost:7295", options: ClientOptions = {}) {
    checkOptions(options, ["token", "label", "tls"]);
    checkOptions(options.tls ?? {}, ["ca", "cert", "key"]);
    this.#server = new Server(String(url), options);
    this.#label = options.label ?? `${hostname()}:${process.pid}`;
  }

  /** Returns a lock for one holder. */
  mutex(key: string, options: LockOptions = {}): Lock {
    return this.#lock(key, options, {});
  }

  /** Returns a lock for up to slots holders. Use the same number everywhere. */
  semaphore(key: string, slots: number, options: LockOptions = {}): Lock {
    if (!Number.isInteger(slots) || slots < 1) {
      throw new RangeError(`slots of ${inspect(key)} is ${inspect(slots)}: give a whole number above 0`);
    }
    return this.#lock(key, options, { slots });
  }

  /** Returns a lock that readers share, and that excludes writers. */
  readLock(key: string, options: LockOptions = {}): Lock {
    return this.#lock(key, options, { shared: true });
  }

  /** Returns a lock that excludes readers and writers. It is the mutex of key. */
  writeLock(key: string, options: LockOptions = {}): Lock {
    return this.#lock(key, options, {});
  }

  /** Returns a lock that is granted once in a period. A run that fails uses up the period too. */
  once(key: string, everyMs: number, options: LockOptions = {}): Lock {
    return this.#lock(key, options, { every_ms: duration("everyMs", key, everyMs) }, 0);
  }

  #lock(key: string, options: LockOptions, kind: object, defaultWait = Infinity): Lock {
    if (typeof key !== "string") throw new TypeError(`key is ${inspect(key)}: give a string`);
    checkOptions(options, ["ttlMs", "waitMs", "signal"]);
    const { ttlMs = 30_000, waitMs = defaultWait, signal } = options;
    if (waitMs !== 0 && waitMs !== Infinity) duration("waitMs", key, waitMs);
    const fields = { ...kind, key, label: this.#label, ttl_ms: duration("ttlMs", key, ttlMs) };
    const acquire = (): Promise<Lease> => new Claim(this.#server, fields).acquire(waitMs, signal);
    return { acquire, run: (work) => run(acquire, work) };
  }
}

async function run<T>(acquire: () => Promise<Lease>, work: (lease: Lease) => T | PromiseLike<T>): Promise<T> {
  if (typeof work !== "function") throw new TypeError("run needs a function, which it calls with the lease");
  const lease = await acquire();
  const keepAlive = setInterval(() => undefined, 60_000); // The work may wait for nothing but the signal.
  let result: T;
  try {
    result = await work(lease);
  } catch (cause) {
    await lease.release().catch((lost: LockLostError) => {
      throw lost === cause ? lost : new LockLostError(lost.message, { cause });
    });
    throw cause;
  } finally {
    clearInterval(keepAlive);
  }
  await lease.release();
  return result;
}

/** Refuses unknown names: with a misspelt waitMs the caller would wait for ever. */
function checkOptions(options: object, known: string[]): void {
  const advice = `give an object with any of ${known.join(", ")}`;
  if (typeof options !== "object") throw new TypeError(`the options are a ${typeof options}: ${advice}`);
  const unknown = Object.keys(options).find((name) => !known.includes(name));
  if (unknown !== undefined) throw new TypeError(`unknown option ${unknown}: ${advice}`);
}

function duration(name: string, key: string, ms: number): number {
  if (!Number.isFinite(ms) || ms <= 0) {
    throw new RangeError(`${name} of ${inspect(key)} is ${inspect(ms)}: give a positive number of milliseconds`);
  }
  return Math.ceil(ms);
}
