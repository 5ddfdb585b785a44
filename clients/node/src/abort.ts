// A crowd often shares one signal. Node warns about its eleventh listener, and compares each new listener with
// all others, which blocks the event loop. So a signal gets only one listener from us.
const listeners = new WeakMap<AbortSignal, { calls: Set<() => void>; listener: () => void }>();

/** Calls call when signal is aborted. It returns a function that undoes this. */
export function onAbort(signal: AbortSignal, call: () => void): () => void {
  const known = listeners.get(signal);
  const calls = known?.calls ?? new Set();
  const listener = known?.listener ?? ((): void => calls.forEach((each) => each()));
  if (!known) listeners.set(signal, { calls, listener });
  if (calls.size === 0) signal.addEventListener("abort", listener);
  calls.add(call);
  return () => {
    calls.delete(call);
    if (calls.size === 0) signal.removeEventListener("abort", listener);
  };
}

/** Aborts a signal that has our own `aborted`. Deno reads that first, and would notify nobody if it is true already. */
export function abortOverridden(controller: AbortController, reason: unknown): void {
  Reflect.deleteProperty(controller.signal, "aborted");
  controller.abort(reason);
}
