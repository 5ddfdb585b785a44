import { inspect, types } from "node:util";

import { LockHeldError } from "../errors.js";
import { stopwatch } from "../runtime/clock.js";
import type { Observer } from "../types.js";

const EVENTS = ["acquiring", "acquired", "notAcquired", "renewed", "renewFailed", "lost", "released"] as const;

let warnedOfMethods = false;

interface Observable {
  observe(reporter: Reporter, waitedMs: number): void;
}

/** Calls a client's observer, and keeps its errors away from the locks. A client without an observer has none. */
export class Reporter {
  readonly #observer: Observer;
  readonly #warned = new Set<string>();
  #checked = false;

  constructor(observer: Observer) {
    const valid = (event: keyof Observer): boolean => ["function", "undefined"].includes(typeof observer[event]);
    if (typeof observer !== "object" || observer === null || !EVENTS.every(valid)) {
      throw new TypeError(`observer is invalid: pass an object with any of the methods ${EVENTS.join(", ")}`);
    }
    this.#observer = observer;
  }

  /** Reports the start and the outcome of take, and then the events of its lease. */
  async acquire<L extends Observable>(key: string, take: () => Promise<L>, waitMs = 0, signals: readonly AbortSignal[] = []): Promise<L> {
    const waited = stopwatch();
    this.report("acquiring", key);
    try {
      const lease = await take();
      lease.observe(this, waited());
      return lease;
    } catch (error) {
      this.reportFailure(key, waited(), error, waitMs, signals);
      throw error;
    }
  }

  /** Reports that an acquire with the limit waitMs has ended in error. */
  reportFailure(key: string, waitedMs: number, error: unknown, waitMs: number, signals: readonly AbortSignal[]): void {
    this.report("notAcquired", key, waitedMs, resultOf(error, waitMs, signals), error);
  }

  report<E extends keyof Observer>(event: E, ...args: Parameters<Required<Observer>[E]>): void {
    try {
      if (!this.#checked) this.#checkMethods();
      const method = this.#observer[event];
      const result: unknown = method && Reflect.apply(method, this.#observer, args);
      if (types.isPromise(result)) result.catch((error: unknown) => this.#warn(event, error));
    } catch (error) {
      this.#warn(event, error);
    }
  }

  /** Runs a call that updates the observer's metrics of the store. */
  measure(call: () => void): void {
    try {
      call();
    } catch (error) {
      this.#warn("storeMetrics", error);
    }
  }

  /** Runs at the first event, because an observer may get its methods after the client was created. */
  #checkMethods(): void {
    this.#checked = true;
    if (warnedOfMethods) return;
    if (EVENTS.some((name) => Reflect.get(this.#observer, name) !== undefined)) return; // Extra helper methods are fine.
    const [method] = methodsOf(this.#observer);
    if (method === undefined) return;

    warnedOfMethods = true;
    const why = `the observer gets no events, because pawl calls none of its methods, such as ${method}`;
    process.emitWarning(`${why}: name them ${EVENTS.join(", ")}. This is logged only once`, "PawlWarning");
  }

  #warn(event: string, error: unknown): void {
    if (this.#warned.has(event)) return;
    this.#warned.add(event);
    process.emitWarning(`observer.${event} failed. This is logged only once: ${inspect(error)}`, "PawlWarning");
  }
}

/** Returns the names of object's own and inherited methods, except those of Object. It calls no getter. */
function methodsOf(object: object): string[] {
  const own = Object.entries(Object.getOwnPropertyDescriptors(object))
    .filter(([name, { value }]) => name !== "constructor" && typeof value === "function")
    .map(([name]) => name);
  const parent = Reflect.getPrototypeOf(object);
  return parent && Reflect.getPrototypeOf(parent) ? [...own, ...methodsOf(parent)] : own;
}

function resultOf(error: unknown, waitMs: number, signals: readonly AbortSignal[]): string {
  if (signals.some((signal) => signal.aborted && signal.reason === error)) {
    return (error as Error | null)?.name === "TimeoutError" ? "timeout" : "canceled"; // as from AbortSignal.timeout
  }
  if (error instanceof LockHeldError) return waitMs > 0 ? "timeout" : "busy";
  return "error";
}
