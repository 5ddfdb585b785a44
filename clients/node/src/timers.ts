// Timers that the fake timers of a test don't affect. The store keeps real time, so a lease must too.
import timers from "node:timers";

import type { Cancellation } from "./cancellation.js";

export const setTimeout = original("setTimeout");
export const clearTimeout = original("clearTimeout");
export const setInterval = original("setInterval");
export const clearInterval = original("clearInterval");
const setImmediate = original("setImmediate");
const uptime = process.uptime.bind(process);

/** Returns monotonic milliseconds. It reads the same clock as performance.now, which fake timers replace. */
export const now = (): number => uptime() * 1000;

/** Resolves after ms. It rejects as soon as signal is aborted. */
export async function sleep(ms: number, { signal, ref = true }: { signal?: Cancellation; ref?: boolean } = {}): Promise<void> {
  signal?.throwIfAborted();
  await new Promise<void>((resolve) => {
    const wake = (): void => {
      clearTimeout(timer);
      stopListening?.();
      resolve();
    };
    const timer = setTimeout(wake, ms);
    const stopListening = signal?.onAbort(wake);
    if (!ref) timer.unref();
  });
  signal?.throwIfAborted();
}

let awaitingTurn: (() => void)[] = [];

/**
 * Resolves when the event loop next runs immediates. All callers resume together, so that their requests share
 * a write. Each still sets its own immediate, because a fake one of an earlier caller may never fire.
 */
export function nextTurn(): Promise<void> {
  const callers = awaitingTurn;
  setImmediate(() => {
    if (callers !== awaitingTurn) return;
    awaitingTurn = [];
    for (const resume of callers) resume();
  });
  return new Promise((resolve) => callers.push(resolve));
}

type Timers = Pick<typeof timers, "setTimeout" | "clearTimeout" | "setInterval" | "clearInterval" | "setImmediate">;

/** A fake from @sinonjs/fake-timers, which Vitest uses. */
interface Fake<F> {
  clock?: { timersModuleMethods?: { methodName: string; original: F }[] };
}

/** Jest fakes only the globals. Vitest and node:test also fake node:timers, and may have done so before this import. */
function original<Name extends keyof Timers>(name: Name): Timers[Name] {
  const saved = (timers[name] as Fake<Timers[Name]>).clock?.timersModuleMethods?.find(({ methodName }) => methodName === name);
  const found = saved?.original ?? timers[name];
  if (found.name === name) return found;
  // This fake hides its original, and never fires after its test. Each call must look the function up again.
  return ((...args: unknown[]): unknown => Reflect.apply(timers[name], undefined, args)) as Timers[Name];
}

/**
 * Calls expire after ms, unless the returned function is called first. After a blocked event loop, timers fire
 * before sockets are read. It therefore waits for one more poll, or it could drop a response that reports a loss.
 */
export function responseTimeout(expire: () => void, ms: number): () => void {
  let stopped = false;
  const timer = setTimeout(() => void nextTurn().then(() => stopped || expire()), ms);
  return () => {
    stopped = true;
    clearTimeout(timer);
  };
}
