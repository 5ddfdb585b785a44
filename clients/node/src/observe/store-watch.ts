// Tells prometheusObserver how the store responds. Other clients have no StoreWatch.
import { LockHeldError, UnavailableError } from "../errors.js";
import { now } from "../runtime/timers.js";
import type { StoreWatch } from "../store/contact.js";
import { GoneError, isDenial } from "../store/protocol.js";
import type { Reporter } from "./reporter.js";

/** The observer's method that returns the watch of a store. A symbol, so that a copy of the observer has it too. */
export const WATCH_STORE = Symbol.for("pawlock.watchStore");

export interface StoreWatcher {
  [WATCH_STORE]?: (store: string) => StoreWatch;
}

/** Returns the observer's watch for the store with this name, if it has one. Its errors fail no request. */
export function watchOf(observer: object | undefined, reporter: Reporter | undefined, storeName: string): StoreWatch | undefined {
  if (!observer || !reporter || !Object.hasOwn(observer, WATCH_STORE)) return undefined; // A Proxy has any method.
  const watch = (observer as StoreWatcher)[WATCH_STORE]?.(labelOf(storeName));
  return watch && {
    answered: (op, tookMs, served) => reporter.measure(() => watch.answered(op, tookMs, served)),
    paused: (pause) => reporter.measure(() => watch.paused(pause)),
  };
}

/** Returns the scheme of the URL that has, or would have, a store with this name. */
function labelOf(storeName: string): string {
  if (storeName === "the MemoryClient") return "mem";
  return storeName.replace(/^the store |(:\/\/| at ).*/g, "").toLowerCase();
}

/** Reports how a request ends. One that its caller has cancelled says nothing about the store. */
export async function watched<T>(watch: StoreWatch, op: string, request: Promise<T>, isCancelled: () => boolean): Promise<T> {
  const sent = now();
  try {
    const answer = await request;
    watch.answered(op, Math.max(now() - sent - ((answer as { waited_ms?: number }).waited_ms ?? 0), 0), true);
    return answer;
  } catch (error) {
    if (isCancelled()) throw error;
    if (error instanceof LockHeldError) watch.answered(op, undefined, true); // It may have waited for the holder.
    else if (error instanceof GoneError) watch.answered(op, now() - sent, true);
    else if (error instanceof UnavailableError || isDenial(error)) watch.answered(op, now() - sent, false);
    throw error;
  }
}
