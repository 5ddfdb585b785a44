// Finds a wait for a lock that a run around the caller holds.
//
// AsyncLocalStorage can't tell a call that the work awaits from one that it has only started. V8's stack
// trace can: it lists the async functions that await the running one. So each run awaits its work in a
// function of its own. That has a unique name only during a check, because error trackers group by function names.
import { DeadlockError, withHolder } from "./errors.js";
import type { RenewedLease } from "./lease.js";
import { callSites } from "./stack.js";
import { nextTurn } from "./timers.js";

const open = new Map<string, Map<RenewedLease, object>>(); // by key: the function of each lease
const BLOCK = "pawlockRun";
const named = <F>(block: F, value: string): F => Object.defineProperty(block, "name", { value });

/** Calls work as the block of leases. */
export async function within<T>(leases: readonly RenewedLease[], work: () => T | PromiseLike<T>): Promise<T> {
  const block = named(async () => await work(), BLOCK);
  for (const lease of leases) open.set(lease.key, (open.get(lease.key) ?? new Map<RenewedLease, object>()).set(lease, block));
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
  if (!awaitingFunctions().includes(BLOCK)) return [];
  // Nothing else runs until the names are restored, so no other stack trace sees them.
  const blocks = [...(open.get(key) ?? [])];
  blocks.forEach(([, block], i) => named(block, BLOCK + i));
  const callers = awaitingFunctions();
  for (const [, block] of blocks) named(block, BLOCK);
  const leases = blocks.filter((_, i) => callers.includes(BLOCK + i)).map(([lease]) => lease);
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
