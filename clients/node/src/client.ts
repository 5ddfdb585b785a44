import { hostname } from "node:os";
import { inspect, types } from "node:util";

import { Claim } from "./claim.js";
import { LockLostError } from "./errors.js";
import { privateServer } from "./private.js";
import { Server } from "./server.js";
import { namesAStore, SharedServer } from "./shared.js";
import type { ClientOptions, Lease, Lock, LockOptions } from "./types.js";

const DEFAULT_URL = "http://localhost:7295";

/** Makes locks in one store. A client keeps no process alive, so you need not close it. */
export class Client implements AsyncDisposable {
  readonly #server: Server;
  readonly #label: string;

  /**
   * For the URL of a store, such as redis://localhost, the client starts a private pawl serve. A wrong URL
   * throws a TypeError, and a missing program a PawlError. An http or https URL names a pawl serve that
   * runs already. The default is PAWL_URL, or else http://localhost:7295.
   */
  constructor(url?: string | URL, options: ClientOptions = {}) {
    checkOptions(options, ["token", "label", "tls", "program"]);
    checkOptions(options.tls ?? {}, ["ca", "cert", "key"]);
    const hasLogin = options.token !== undefined || Boolean(options.tls);
    if (url === undefined) {
      url = process.env.PAWL_URL?.trim();
      if (!url || (hasLogin && namesAStore(url))) url = DEFAULT_URL; // Then PAWL_URL is meant for that server.
    }
    const address = String(url);
    if (!namesAStore(address)) {
      this.#server = new Server(new SharedServer(address, options));
    } else if (hasLogin) {
      throw new TypeError("token and tls are for pawl serve: put the login of a store into its URL");
    } else if (address.includes("\0")) {
      throw new TypeError("the URL has a NUL character"); // The message of spawn would show the password.
    } else {
      this.#server = new Server(privateServer(address, options.program ?? "pawl"));
    }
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

  /**
   * Ends all waits with a PawlError, releases all leases, and stops using the private server.
   * A lease that was still held counts as lost.
   */
  close(): Promise<void> {
    return this.#server.close();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #lock(key: string, options: LockOptions, kind: object, defaultWait = Infinity): Lock {
    if (typeof key !== "string") throw new TypeError(`key is ${inspect(key)}: give a string`);
    const usual = settle(key, options, { ttlMs: 30_000, waitMs: defaultWait, maxHoldMs: Infinity, signals: [] });
    const acquire = async (overrides: LockOptions = {}): Promise<Lease> => {
      const { ttlMs, waitMs, maxHoldMs, signals } = settle(key, overrides, usual);
      const fields = { ...kind, key, label: this.#label, ttl_ms: ttlMs };
      return await new Claim(this.#server, fields, maxHoldMs).acquire(waitMs, signals);
    };
    return { acquire, run: (work, overrides) => run(() => acquire(overrides), work) };
  }
}

interface Settings {
  ttlMs: number;
  waitMs: number;
  maxHoldMs: number;
  signals: AbortSignal[];
}

/** Returns base with options in it. A signal is added to those of base. */
function settle(key: string, options: LockOptions, base: Settings): Settings {
  checkOptions(options, ["ttlMs", "waitMs", "maxHoldMs", "signal"]);
  const { ttlMs = base.ttlMs, waitMs = base.waitMs, maxHoldMs = base.maxHoldMs, signal } = options;
  if (signal && typeof signal.throwIfAborted !== "function") {
    throw new TypeError(`signal of ${inspect(key)} is no AbortSignal: give controller.signal`);
  }
  return {
    ttlMs: duration("ttlMs", key, ttlMs),
    waitMs: waitMs === 0 || waitMs === Infinity ? waitMs : duration("waitMs", key, waitMs),
    maxHoldMs: maxHoldMs === Infinity ? maxHoldMs : duration("maxHoldMs", key, maxHoldMs),
    signals: signal ? [...base.signals, signal] : base.signals,
  };
}

async function run<T>(acquire: () => Promise<Lease>, work: (lease: Lease) => T | PromiseLike<T>): Promise<T> {
  if (typeof work !== "function") throw new TypeError("run needs a function, which it calls with the lease");
  if (types.isGeneratorFunction(work)) {
    throw new TypeError("a generator would run after the lock is released: call acquire inside it");
  }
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
  if (options === null) throw new TypeError(`the options are null: ${advice}`);
  if (options instanceof AbortSignal) throw new TypeError("the options are a signal: give { signal }");
  const unknown = Object.keys(options).find((name) => !known.includes(name));
  if (unknown !== undefined) throw new TypeError(`unknown option ${unknown}: ${advice}`);
}

function duration(name: string, key: string, ms: number): number {
  if (!Number.isFinite(ms) || ms <= 0) {
    throw new RangeError(`${name} of ${inspect(key)} is ${inspect(ms)}: give a positive number of milliseconds`);
  }
  return Math.ceil(ms);
}
