// Runs work under a lock, and keeps that work from outlasting the release.
import { Readable } from "node:stream";
import { types } from "node:util";

import { LockLostError, StaleTokenError } from "./errors.js";
import type { RenewedLease } from "./lease.js";
import { Leases } from "./multi.js";
import { within } from "./nesting.js";
import { clearInterval, setInterval } from "./timers.js";

export async function run<L extends RenewedLease | Leases, T>(acquire: () => Promise<L>, work: (lease: L) => T | PromiseLike<T>): Promise<T> {
  checkWork(work);
  const lease = await acquire();
  const keepAlive = setInterval(() => undefined, 60_000); // Keeps the process alive, as the work may await only lease.signal.
  let rejected: Set<unknown> | undefined;
  let result: T;
  try {
    result = await within(lease instanceof Leases ? lease.leases : [lease], async () => {
      const value = await work(lease);
      if (Array.isArray(value)) rejected = await settle(value);
      else refuseLazyResult(value);
      return value;
    });
  } catch (cause) {
    await lease.release().catch((lost: LockLostError) => {
      if (cause instanceof StaleTokenError) throw cause; // Keep this error: it also says that the write was rejected.
      throw lost === cause ? lost : new LockLostError(lost.message, { cause });
    });
    throw cause;
  } finally {
    clearInterval(keepAlive);
  }
  await lease.release();
  return rejected?.size ? (unhandle(result as unknown[], rejected) as T) : result;
}

export function checkWork(work: unknown): void {
  if (typeof work !== "function") throw new TypeError("run needs a function, which it calls with the lease");
  if (types.isGeneratorFunction(work)) {
    throw new TypeError("a generator would run after the lock is released: call acquire inside it");
  }
}

/**
 * Waits for the native promises among items, and returns the rejected ones. It leaves other thenables alone, because a
 * query builder runs its query at each call of then.
 */
async function settle(items: unknown[]): Promise<Set<unknown>> {
  const rejected = new Set<unknown>();
  // Unlike Promise.allSettled, Promise.all appears in the async stack traces of every V8, which the deadlock check reads.
  await Promise.all(items.filter(types.isPromise).map(async (promise) => {
    try {
      await promise;
    } catch {
      rejected.add(promise);
    }
  }));
  return rejected;
}

/** Replaces the rejected promises with new ones. settle has handled the old ones, so Node would not report them. */
function unhandle(items: unknown[], rejected: Set<unknown>): unknown[] {
  return items.map((item) => (rejected.has(item) ? (item as Promise<unknown>).then() : item));
}

function refuseLazyResult(value: unknown): void {
  if (typeof value !== "object" || value === null) return;

  const lazy = (what: string, advice: string): TypeError =>
    new TypeError(`the work returned ${what}, which would run after the lock is released: ${advice}. If it needs no lock, wrap it in an object`);
  if (types.isGeneratorObject(value)) throw lazy("a generator", "consume it inside run");
  if (isObservable(value)) throw lazy("an Observable", "return lastValueFrom(observable)");
  if (isUnreadStream(value)) throw lazy("an unread stream", "await its pipeline inside run");
}

function isObservable(value: object): boolean {
  const marker = (Symbol as { observable?: symbol }).observable ?? "@@observable";
  const isMarked = marker in value || "@@observable" in value;
  return isMarked && "subscribe" in value;
}

/** A writable stream does not count: loggers and HTTP responses return themselves from most calls. */
function isUnreadStream(value: object): boolean {
  if (Object.prototype.toString.call(value) === "[object ReadableStream]") return !Readable.isDisturbed(value as Readable);
  if (!("pipe" in value) || "write" in value) return false;

  const { readable, readableDidRead } = value as Partial<Readable>;
  return readable === true && !readableDidRead;
}
