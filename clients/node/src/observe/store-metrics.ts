// The pawl_store_ metrics of prometheusObserver. They follow metrics/internal/measure.
import { now } from "../runtime/timers.js";
import type { PauseSeen, StoreWatch } from "../store/contact.js";

type Labels = Record<string, string>;

export interface StoreMetrics {
  up: { set(labels: Labels, value: number): void };
  requests: { observe(labels: Labels, value: number): void };
  pauses: { inc(labels: Labels, value: number): void };
  paused: { inc(labels: Labels, value: number): void };
}

/** Returns the function that gives a store's watch. Clients of one store share it, so that a pause counts once. */
export function storeWatches(metrics: StoreMetrics): (store: string) => StoreWatch {
  const watches = new Map<string, StoreWatch>();
  return (store) => {
    const watch = watches.get(store) ?? new MetricsWatch(metrics, store);
    watches.set(store, watch);
    return watch;
  };
}

class MetricsWatch implements StoreWatch {
  #ends = -Infinity; // when the last pause ends, at the latest
  #counted = -Infinity; // until when it is known to last

  constructor(private readonly metrics: StoreMetrics, private readonly store: string) {
    metrics.pauses.inc({ store }, 0); // Prometheus sees no increase from nothing to 1.
    metrics.paused.inc({ store }, 0);
  }

  answered(op: string, tookMs: number | undefined, served: boolean): void {
    const { metrics, store } = this;
    metrics.up.set({ store }, Number(served));
    if (tookMs !== undefined) metrics.requests.observe({ store, op }, tookMs / 1000);
  }

  paused({ beganAgoMs, lastsMs, leftMs }: PauseSeen): void {
    const { metrics, store } = this;
    const began = now() - beganAgoMs;
    const knownUntil = began + lastsMs;
    const isNew = began - this.#ends > 1000;
    if (isNew) this.#counted = began;
    metrics.pauses.inc({ store }, Number(isNew));
    metrics.paused.inc({ store }, Math.max(knownUntil - this.#counted, 0) / 1000);
    this.#ends = Math.max(this.#ends, leftMs > 0 ? now() + leftMs : knownUntil);
    this.#counted = Math.max(this.#counted, knownUntil);
  }
}
