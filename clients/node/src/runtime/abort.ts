// Many waiters often share one signal. Node warns when a signal gets an eleventh listener, and compares each new listener
// with all the others, which blocks the event loop. This package therefore adds only one listener to each signal.
const listeners = new WeakMap<AbortSignal, { calls: Set<() => void>; listener: () => void }>();

/** Registers a callback for when signal is aborted, and returns a function that removes it. */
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

/** Makes signal look aborted whenever reasonOf returns an error. That alone notifies no listener. */
export function override(signal: AbortSignal, reasonOf: () => Error | undefined): AbortSignal {
  const throwIfAborted = (): void => {
    const reason = reasonOf();
    if (reason) throw reason;
  };
  return Object.defineProperties(signal, {
    aborted: { configurable: true, get: () => reasonOf() !== undefined },
    reason: { configurable: true, get: reasonOf },
    throwIfAborted: { value: throwIfAborted },
  });
}

/**
 * Aborts a signal whose `aborted` and `reason` this package has overridden. It removes the overrides first, because Deno
 * reads `aborted`, and notifies no listeners if it is already true.
 */
export function abortOverridden(controller: AbortController, reason: unknown): void {
  Reflect.deleteProperty(controller.signal, "aborted");
  Reflect.deleteProperty(controller.signal, "reason");
  controller.abort(reason);
}

// An AbortSignal is slow to create, and most callers never read one, so a lease creates its signals in getters, on first
// use. The getters are own properties, so that { ...lease } copies the signals. They call the method [signalOf] instead of
// reading private fields, which would throw if the application has wrapped the lease in a Proxy.
export const signalOf = Symbol("signalOf");

export type SignalName = "signal" | "noticeSignal";

export function lazySignal(name: SignalName): PropertyDescriptor {
  return {
    enumerable: true,
    configurable: true,
    get(this: { [signalOf](name: SignalName): AbortSignal }): AbortSignal {
      return this[signalOf](name);
    },
    // JavaScript callers are not bound by readonly, and may assign their own signal, such as one that adds a timeout.
    set(this: object, value: AbortSignal): void {
      Object.defineProperty(this, name, { value, writable: true, enumerable: true, configurable: true });
    },
  };
}
