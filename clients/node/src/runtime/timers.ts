// Timers that the fake timers of a test don't affect. The store keeps real time, so a lease must too.
import timers from "node:timers";

import type { Cancellation } from "./cancellation.js";

export const setTimeout = original("setTimeout");
export const clearTimeout = original("clearTimeout");
export const setInterval = original("setInterval");
export const clearInterval = original("clearInterval");
const setImmediate = original("setImmediate");
const uptime = process.uptime.bind(process);

const SHORTEST_TURN = 10; // the shortest timer per turn, so that a brief gap between blocking steps can't use up all turns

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
  const schedule = isFake(setImmediate, "setImmediate") ? afterMessage : setImmediate;
  schedule(() => {
    if (callers !== awaitingTurn) return;
    awaitingTurn = [];
    for (const resume of callers) resume();
  });
  return new Promise((resolve) => callers.push(resolve));
}

/** A fallback for a faked setImmediate. Each call has its own channel, because one port delivers many messages per turn. */
function afterMessage(callback: () => void): void {
  const { port1, port2 } = new MessageChannel();
  port1.once("message", () => {
    port1.close();
    callback();
  });
  port2.postMessage(undefined);
}

/** Reports whether this module's setTimeout is a fake after all. Bun fakes it natively, and then also stops the clock. */
export function timeoutsAreFake(): boolean {
  return process.versions.bun ? now() === now() : isFake(setTimeout, "setTimeout");
}

/** Reports whether the application's timeouts are fakes, such as those of Jest and Vitest, which have a clock property. */
export function testFakesTimers(): boolean {
  return timeoutsAreFake() || "clock" in globalThis.setTimeout;
}

/** Reports whether timer, a result of `original`, would now call a fake. */
function isFake<Name extends keyof Timers>(timer: Timers[Name], name: Name): boolean {
  return timer.name !== name && timers[name].name !== name;
}

type Timers = Pick<typeof timers, "setTimeout" | "clearTimeout" | "setInterval" | "clearInterval" | "setImmediate">;

/** A fake from @sinonjs/fake-timers, which Vitest uses. */
interface Fake<F> {
  clock?: { timersModuleMethods?: { methodName: string; original: F }[] };
}

/**
 * Returns the real timer function, if it can be found. Jest fakes only the globals. Vitest and node:test also fake
 * node:timers, and may have done so before this import.
 */
function original<Name extends keyof Timers>(name: Name): Timers[Name] {
  const saved = (timers[name] as Fake<Timers[Name]>).clock?.timersModuleMethods?.find(({ methodName }) => methodName === name);
  const found = saved?.original ?? timers[name];
  if (found.name === name) return found;
  // This fake hides its original, and stops working after its test, so each call must look the function up again.
  return ((...args: unknown[]): unknown => Reflect.apply(timers[name], undefined, args)) as Timers[Name];
}

/**
 * Calls expire after ms, unless the returned function is called first. After a blocked event loop, timers fire
 * before sockets are read. It therefore waits for one more poll, or it could drop a response that reports a loss.
 *
 * Each round trip takes a turn of the event loop, however long the application blocks that turn. To allow for
 * several turns, ms is split among as many consecutive timers. In an idle process they still add up to ms.
 */
export function responseTimeout(expire: () => void, ms: number, { turns = 1, ref = true } = {}): () => void {
  const end = now() + ms;
  let stopped = false;
  let timer: NodeJS.Timeout;
  const wait = (delay: number): void => {
    timer = setTimeout(() => {
      if (--turns > 0) wait(Math.max((end - now()) / turns, SHORTEST_TURN));
      else void nextTurn().then(() => stopped || expire());
    }, Math.ceil(delay));
    if (!ref) timer.unref();
  };
  wait(ms / turns);
  return () => {
    stopped = true;
    clearTimeout(timer);
  };
}
