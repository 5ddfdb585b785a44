import { hostname } from "node:os";
import { inspect, types } from "node:util";

import { Claim } from "./claim.js";
import { lead } from "./election.js";
import { LockLostError, PawlError } from "./errors.js";
import type { RenewedLease } from "./lease.js";
import { acquireAll, Leases } from "./multi.js";
import { refuseDeadlock, within } from "./nesting.js";
import { privateServer } from "./private.js";
import { resume } from "./resume.js";
import { firstHolder, LOOK_TIMEOUT, Server } from "./server.js";
import { namesAStore, SharedServer } from "./shared.js";
import { clearInterval, setInterval } from "./timers.js";
import type { ClientOptions, Election, Lease, Lock, LockOptions, Multi, MultiOptions } from "./types.js";

const DEFAULT_URL = "http://localhost:7295";
const DEFAULTS: Settings = { ttlMs: 30_000, waitMs: Infinity, maxHoldMs: Infinity, autoRenew: true, signals: [] };

let serverOf: (client: Client) => Server; // for MemoryClient, and for no subclass of a user

/** Makes locks in one store. A client keeps no process alive, so you need not close it. */
export class Client implements AsyncDisposable {
  readonly #server: Server;
  readonly #label: string;
  readonly #members = new WeakMap<Lock, Member>();

  static {
    serverOf = (client) => client.#server;
  }

  /**
   * For the URL of a store, such as redis://localhost, the client starts a private pawl serve. A wrong URL
   * throws a TypeError, and a missing program a PawlError. An http or https URL names a pawl serve that
   * runs already. The default is PAWL_URL, or else http://localhost:7295.
   */
  constructor(url?: string | URL, options: ClientOptions = {}) {
    // The message leaves out the object, which may have a password.
    if (typeof url === "object" && !URL.canParse(String(url))) {
      throw new TypeError('Client takes a URL, and no connection or options: write new Client("redis://localhost:6379")');
    }
    checkOptions(options, ["token", "label", "tls", "program", "retryMs"]);
    checkOptions(options.tls ?? {}, ["ca", "cert", "key"]);
    const { retryMs } = options;
    if (retryMs !== undefined && !(Number.isFinite(retryMs) && retryMs >= 0)) {
      throw new RangeError(`retryMs is ${inspect(retryMs)}: give 0 or a positive number of milliseconds`);
    }
    const hasLogin = options.token !== undefined || Boolean(options.tls);
    if (url === undefined) {
      url = process.env.PAWL_URL?.trim();
      if (!url || (hasLogin && namesAStore(url))) url = DEFAULT_URL; // Then PAWL_URL is meant for that server.
    }
    const address = String(url);
    if (!namesAStore(address)) {
      this.#server = new Server(new SharedServer(address, options), retryMs);
    } else if (hasLogin) {
      throw new TypeError("token and tls are for pawl serve: put the login of a store into its URL");
    } else if (address.includes("\0")) {
      throw new TypeError("the URL has a NUL character"); // The message of spawn would show the password.
    } else {
      this.#server = new Server(privateServer(address, options.program ?? "pawl", this instanceof MemoryClient), retryMs);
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
   * Returns locks of this client as one: you hold all or none. Every client takes the keys in the same
   * order, so two of them never wait for each other.
   */
  multi(locks: Lock[], options: MultiOptions = {}): Multi {
    const members = Array.isArray(locks) ? locks.flatMap((lock) => this.#members.get(lock) ?? []) : [];
    if (!members[0] || members.length < locks.length) {
      throw new TypeError("multi needs locks of this client: write multi([client.mutex(a), client.mutex(b)])");
    }
    members.sort((a, b) => Buffer.compare(Buffer.from(a.key), Buffer.from(b.key))); // Go sorts by UTF-8, and not by UTF-16.
    const twice = members.find(({ key }, i) => key === members[i + 1]?.key);
    if (twice) throw new TypeError(`multi names ${JSON.stringify(twice.key)} twice, and would wait for itself: name it once`);
    const first = members[0].key;
    checkOptions(options, ["waitMs", "signal", "autoRenew"]);
    const base = settle(first, options, DEFAULTS);
    const acquire = async (overrides: MultiOptions = {}): Promise<Leases> => {
      checkOptions(overrides, ["waitMs", "signal", "autoRenew"]);
      const { waitMs, signals, autoRenew } = settle(first, overrides, base);
      for (const { key, shares, usual } of members) {
        if (waitMs > 0 && usual.waitMs > 0) await refuseDeadlock(this.#server.store, key, shares, [...signals, ...usual.signals]);
      }
      const takes = members.map(({ usual, take }, i) => (elapsedMs: number) => take({
        ...usual,
        waitMs: Math.max(Math.min(waitMs, usual.waitMs) - elapsedMs, 0),
        autoRenew: autoRenew && usual.autoRenew,
        signals: [...signals, ...usual.signals],
      }, i > 0));
      return await acquireAll(takes, waitMs);
    };
    return { acquire, run: (work, overrides) => run(() => acquire(overrides), work) };
  }

  /** Returns the election of key. The others see a leader by the label of its client. */
  election(key: string, options?: { ttlMs?: number }): Election;
  /** With autoRenew: false, a leader leads only as long as it calls lease.renew(). */
  election(key: string, options?: { ttlMs?: number; autoRenew?: boolean }): Election;
  election(key: string, options: LockOptions = {}): Election {
    checkOptions(options, ["ttlMs", "autoRenew"]);
    const lock = this.mutex(key, options);
    return {
      run: async (work, candidacy = {}) => {
        checkWork(work);
        checkOptions(candidacy, ["signal"]);
        return await lead(lock, work, candidacy.signal);
      },
      leader: async () => firstHolder(await this.#server.holders(key)),
    };
  }

  /**
   * Goes on with a lease that was detached, in any language, or rejects with LockLostError. You release the lease.
   * Resume a handle only once: two processes that resume it both hold the lock, with one token.
   */
  resume(handle: string, options?: { maxHoldMs?: number }): Promise<Lease>;
  /** A handle does not keep autoRenew: false, so give it again. */
  resume(handle: string, options?: { maxHoldMs?: number; autoRenew?: boolean }): Promise<Lease>;
  async resume(handle: string, options: LockOptions = {}): Promise<Lease> {
    checkOptions(options, ["maxHoldMs", "autoRenew"]);
    const { maxHoldMs, autoRenew } = settle("resume", options, DEFAULTS);
    return await resume(this.#server, handle, maxHoldMs, autoRenew);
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

  #lock(key: string, options: LockOptions, kind: { slots?: number; shared?: true; every_ms?: number }, defaultWait = Infinity): Lock {
    if (typeof key !== "string") throw new TypeError(`key is ${inspect(key)}: give a string`);
    const usual = settle(key, options, { ...DEFAULTS, waitMs: defaultWait });
    const [shares, label] = [kind.shared ? Infinity : (kind.slots ?? 1), this.#label];
    const take = ({ ttlMs, waitMs, maxHoldMs, autoRenew, signals }: Settings, urgent = false): Promise<RenewedLease> => {
      const fields = { key, label, ttl_ms: ttlMs, ...kind };
      return new Claim(this.#server, fields, { maxHoldMs, autoRenew, label, shared: shares > 1 }, urgent).acquire(waitMs, signals);
    };
    const acquire = async (overrides: LockOptions = {}): Promise<RenewedLease> => {
      const settings = settle(key, overrides, usual);
      if (settings.waitMs > 0) await refuseDeadlock(this.#server.store, key, shares, settings.signals);
      return await take(settings);
    };
    const locked = async (): Promise<boolean> => {
      const holders = await this.#server.holders(key);
      return holders.reduce((sum, { weight = 1 }) => sum + weight, 0) >= shares || holders.some(({ shared }) => !shared);
    };
    const lock: Lock = { acquire, locked, run: (work, overrides) => run(() => acquire(overrides), work) };
    this.#members.set(lock, { key, shares, usual, take });
    return lock;
  }
}

/** A Client for unit tests. It has an empty store in memory, which no other client shares. */
export class MemoryClient extends Client {
  constructor(options: Pick<ClientOptions, "label" | "program"> = {}) {
    super("mem://", options);
  }

  /** Lets "somebody else" hold key until you release the result. */
  occupy(key: string): Promise<Lease> {
    const fields = { key, label: "somebody else", ttl_ms: 3_600_000 };
    return new Claim(serverOf(this), fields, { maxHoldMs: Infinity, autoRenew: true, shared: false, label: fields.label }).acquire(0, []);
  }

  /** Takes key from its holders. Their leases know it when the promise resolves. */
  async lose(key: string): Promise<void> {
    const server = serverOf(this);
    const holders = await server.holders(key);
    if (holders.length === 0) throw new PawlError(`lose ${JSON.stringify(key)}: nobody holds it. Call lose while your code has the lock`);
    for (const { holder } of holders) await server.post("force-release", key, { key, holder, why: "a test called lose" }, LOOK_TIMEOUT);
    await Promise.all([...server.leases].filter((lease) => lease.key === key).map((lease) => lease.tryRenew()));
  }
}

/** What a Multi needs of a lock. */
interface Member {
  key: string;
  shares: number;
  usual: Settings;
  take: (settings: Settings, urgent: boolean) => Promise<RenewedLease>;
}

interface Settings {
  ttlMs: number;
  waitMs: number;
  maxHoldMs: number;
  autoRenew: boolean;
  signals: AbortSignal[];
}

/** Returns base with options in it. A signal is added to those of base. */
function settle(key: string, options: LockOptions, base: Settings): Settings {
  checkOptions(options, ["ttlMs", "waitMs", "maxHoldMs", "signal", "autoRenew"]);
  const { ttlMs = base.ttlMs, waitMs = base.waitMs, maxHoldMs = base.maxHoldMs, autoRenew = base.autoRenew, signal } = options;
  if (signal && typeof signal.throwIfAborted !== "function") {
    throw new TypeError(`signal of ${inspect(key)} is no AbortSignal: give controller.signal`);
  }
  if (typeof autoRenew !== "boolean") throw new TypeError(`autoRenew of ${inspect(key)} is ${inspect(autoRenew)}: give true or false`);
  return {
    ttlMs: duration("ttlMs", key, ttlMs),
    waitMs: waitMs === 0 || waitMs === Infinity ? waitMs : duration("waitMs", key, waitMs),
    maxHoldMs: maxHoldMs === Infinity ? maxHoldMs : duration("maxHoldMs", key, maxHoldMs),
    autoRenew,
    signals: signal ? [...base.signals, signal] : base.signals,
  };
}

function checkWork(work: unknown): void {
  if (typeof work !== "function") throw new TypeError("run needs a function, which it calls with the lease");
  if (types.isGeneratorFunction(work)) {
    throw new TypeError("a generator would run after the lock is released: call acquire inside it");
  }
}

async function run<L extends RenewedLease | Leases, T>(acquire: () => Promise<L>, work: (lease: L) => T | PromiseLike<T>): Promise<T> {
  checkWork(work);
  const lease = await acquire();
  const keepAlive = setInterval(() => undefined, 60_000); // The work may wait for nothing but the signal.
  let result: T;
  try {
    result = await within(lease instanceof Leases ? lease.leases : [lease], () => work(lease));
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
