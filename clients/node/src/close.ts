// Closing a client tells its runs to stop. Each releases its own lock when its work returns.
import { awaitingLeases } from "./callers/nesting.js";
import type { Keeper, Run } from "./hold/keeper.js";
import type { Server } from "./requests/server.js";
import { clearTimeout, setTimeout, testFakesTimers } from "./runtime/timers.js";

const WAIT_FOR_RUNS = 5000;

/** For each run, a promise that resolves if its work turns out to await close. */
const closers = new WeakMap<Run, { found: Promise<void>; resolve: () => void }>();

/** Closes a client, and resolves once it has disconnected, or needs its connection only for runs that are still working. */
export async function close(keeper: Keeper, server: Server): Promise<void> {
  const disconnected = keeper.close(() => server.disconnect());
  disconnected.catch(() => undefined); // Nobody awaits it if a run outlasts this call.

  const runs = keeper.runs.values();
  // Under fake timers, work may wait for a timer that the test fires only after the close.
  if (runs.length > 0 && !testFakesTimers()) await waitFor(runs);

  await keeper.closing;
  if (keeper.runs.values().length === 0) await disconnected;
}

async function waitFor(runs: Run[]): Promise<void> {
  const own = await awaitingLeases(() => runs);
  for (const run of own) closerOf(run).resolve();

  // A caller inside a run skips every run that awaits close, or two of them would wait for each other.
  const ends = runs.map((run) => (own.length > 0 ? Promise.race([run.ended(), closerOf(run).found]) : run.ended()));
  let timer: NodeJS.Timeout | undefined;
  await Promise.race([Promise.all(ends), new Promise((resolve) => (timer = setTimeout(resolve, WAIT_FOR_RUNS)))]);
  clearTimeout(timer);
}

function closerOf(run: Run): { found: Promise<void>; resolve: () => void } {
  let closer = closers.get(run);
  if (!closer) {
    let resolve!: () => void;
    closer = { found: new Promise((found) => (resolve = found)), resolve };
    closers.set(run, closer);
  }
  return closer;
}
