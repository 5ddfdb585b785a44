// Detects a caller that waits for a lock which an enclosing `run` holds.
//
// AsyncLocalStorage can't distinguish a call that the work awaits from one that it has only started. V8's stack trace can,
// because it lists the async functions that await the running one. Each `run` therefore awaits its work in its own wrapper
// function. The wrapper has a unique name only during a check, because error trackers group errors by function name.
import { DeadlockError, LockHeldError, withHolder, withKey } from "../errors.js";
import { fitsBeside, type Size, unitsOf } from "../rules/size.js";
import { callSites } from "../runtime/stack.js";
import { nextTurn } from "../runtime/timers.js";
import type { Holder } from "../types.js";

/** What the check needs of a lease. */
interface HeldLock {
  readonly key: string;
  /** Describes its holder, or returns undefined if the lease has ended or belongs to another store. */
  holdIn(storeIdentity: unknown): { size: Size; holder: Holder } | undefined;
}

/** For each key, the leases of the runs in progress, and their wrapper functions. */
const open = new Map<string, Map<HeldLock, object>>();
const BLOCK = "pawlockRun";
const named = <F>(block: F, value: string): F => Object.defineProperty(block, "name", { value });

/** Calls work in a wrapper function, and records that this wrapper holds leases. */
export async function within<T>(leases: readonly HeldLock[], work: () => T | PromiseLike<T>): Promise<T> {
  const block = named(async () => await work(), BLOCK);
  // A transaction's body runs inside its run, whose wrapper must count again during the commit hooks.
  const outer = leases.map((lease) => open.get(lease.key)?.get(lease));
  for (const lease of leases) {
    const blocks = open.get(lease.key) ?? new Map<HeldLock, object>();
    blocks.set(lease, block);
    open.set(lease.key, blocks);
  }

  try {
    return await block();
  } finally {
    for (const [i, lease] of leases.entries()) {
      const blocks = open.get(lease.key);
      if (outer[i] && blocks?.has(lease)) blocks.set(lease, outer[i]);
      else blocks?.delete(lease);
      if (blocks?.size === 0) open.delete(lease.key);
    }
  }
}

/**
 * Rejects with DeadlockError if the enclosing runs leave no room for a lock of this size. Otherwise it returns the
 * outermost one's holder, if any holds key.
 */
export async function refuseDeadlock(
  storeIdentity: unknown, key: string, size: Size, signals: readonly AbortSignal[],
): Promise<Holder | undefined> {
  if (!open.has(key)) return undefined;
  const leases = await awaitingLeases(() => [...(open.get(key)?.keys() ?? [])]);
  const enclosing = leases.flatMap((lease) => lease.holdIn(storeIdentity) ?? []);
  const taken = enclosing.reduce((sum, hold) => sum + unitsOf(hold.size), 0);
  if (fitsBeside(taken, size)) return enclosing[0]?.holder;

  for (const signal of signals) signal.throwIfAborted();
  const error = new DeadlockError(selfWaitMessage(key, "an enclosing run holds the lock"));
  throw withHolder(withKey(error, key), enclosing[0]?.holder);
}

/**
 * Returns the error of a nested read lock whose try has failed. Only a writer in the queue keeps out a reader. It is no
 * DeadlockError, because a retry of the enclosing run can succeed.
 */
export function nestedReadError(key: string, enclosing: Holder): Error {
  const error = new LockHeldError(selfWaitMessage(key, "a writer waits for the read lock of an enclosing run"));
  return withHolder(withKey(error, key), enclosing);
}

function selfWaitMessage(key: string, why: string): string {
  return `acquire ${JSON.stringify(key)}: ${why}, so this call would wait for itself. Use that run's lease instead`;
}

/** Returns those of the candidates whose run awaits the caller. */
export async function awaitingLeases<L extends { key: string }>(candidates: () => L[]): Promise<L[]> {
  await nextTurn(); // Let the callers reach their awaits, so that they appear in the stack trace.
  if (!awaitingFunctions().includes(BLOCK)) return [];

  const blockOf = (lease: L): object | undefined => (open.get(lease.key) as Map<object, object> | undefined)?.get(lease);
  const leases = candidates();
  const blocks = [...new Set(leases.flatMap((lease) => blockOf(lease) ?? []))];

  // Nothing else runs until the names are restored, so no other stack trace sees them.
  blocks.forEach((block, i) => named(block, BLOCK + i));
  const callers = awaitingFunctions();
  for (const block of blocks) named(block, BLOCK);

  const awaiting = new Set<unknown>(blocks.filter((_, i) => callers.includes(BLOCK + i)));
  return leases.filter((lease) => awaiting.has(blockOf(lease)));
}

function awaitingFunctions(): unknown[] {
  const names = callSites().map((call) => call.getFunctionName());
  return names.includes("any") ? names.slice(0, names.indexOf("any")) : names; // Promise.any may resolve without this call.
}
