// Finds a wait for a lock that a run around the caller holds.
//
// AsyncLocalStorage can't tell a call that the work awaits from one that it has only started. V8's stack
// trace can: it lists the async functions that await the running one. So each run awaits its work in a
// function with a name of its own.
import { randomUUID } from "node:crypto";

import { DeadlockError, withHolder } from "./errors.js";
import type { RenewedLease } from "./lease.js";
import { callSites } from "./stack.js";
import { nextTurn } from "./timers.js";

const open = new Map<string, Map<RenewedLease, string>>(); // by key: the name of the function of each lease

/** Calls work as the block of leases. */
export async function within<T>(leases: readonly RenewedLease[], work: () => T | PromiseLike<T>): Promise<T> {
  const name = `pawlock_${randomUUID()}`;
  const block = Object.defineProperty(async () => await work(), "name", { value: name });
  for (const lease of leases) open.set(lease.key, (open.get(lease.key) ?? new Map<RenewedLease, string>()).set(lease, name));
  try {
    return await block();
  } finally {
    for (const lease of leases) {
      open.get(lease.key)?.delete(lease);
      if (open.get(lease.key)?.size === 0) open.delete(lease.key);
    }
  }
}

/** Rejects if the runs that await the caller leave no room in a lock for so many holders. Otherwise it returns their leases. */
export async function refuseDeadlock(store: unknown, key: string, shares: number, signals: AbortSignal[]): Promise<RenewedLease[]> {
  if (!open.has(key)) return [];
  await nextTurn(); // Now the callers have reached their awaits.
  const callers = awaitingFunctions();
  const leases = [...(open.get(key) ?? [])].filter(([, name]) => callers.includes(name)).map(([lease]) => lease);
  const around = leases.flatMap((lease) => lease.holdIn(store) ?? []);
  if (around.length < shares && around.every(({ shared }) => shared)) return leases;
  for (const signal of signals) signal.throwIfAborted();
  const why = "an enclosing run holds the lock, so this call would wait for itself. Use that run's lease instead";
  throw withHolder(new DeadlockError(`acquire ${JSON.stringify(key)}: ${why}`), around[0]?.holder);
}

function awaitingFunctions(): unknown[] {
  const names = callSites().map((call) => call.getFunctionName());
  return names.includes("any") ? names.slice(0, names.indexOf("any")) : names; // Promise.any can go on without us
}
