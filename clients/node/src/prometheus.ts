// Lock metrics for Prometheus. test/clients compares them with those of metrics/pawlprom.
import { LockHeldError } from "./errors.js";
import { storeWatches } from "./observe/store-metrics.js";
import { type StoreWatcher, WATCH_STORE } from "./observe/store-watch.js";
import { checkOptions } from "./options.js";
import { workingFor } from "./store/protocol.js";
import type { Observer } from "./types.js";

const BUCKETS = [0.001, 0.005, 0.025, 0.1, 0.5, 1, 2.5, 5, 7.5, 10, 20, 30, 60, 300, 1800, 7200];
const RESULTS = ["acquired", "busy", "timeout", "canceled", "error"];
const REASONS = ["expired", "stolen", "forced", "deleted", "max-hold", "suspended", "closed"];
const MAX_CLASSES = 200; // including "other"
// Control characters would affect a reader's terminal, and two lone surrogates would look like one class.
const UNPRINTABLE = String.raw`[\p{Cc}\p{Bidi_Control}\p{Zl}\p{Zp}\p{Cs}]`;

type Labels = Record<string, string>;

interface MetricOptions {
  name: string;
  help: string;
  labelNames: string[];
  registers: never[];
}

/** The parts of prom-client that the observer uses. The caller imports it, so that no bundler or installer looks for it. */
interface PromClient {
  register: { registerMetric(metric: never): void };
  Counter: new (options: MetricOptions) => { inc(labels: Labels, value: number): void };
  Gauge: new (options: MetricOptions) => { inc(labels: Labels, value: number): void; set(labels: Labels, value: number): void };
  Histogram: new (options: MetricOptions & { buckets: number[] }) => {
    observe(labels: Labels, value: number): void;
    zero(labels: Labels): void;
  };
}

export interface PrometheusOptions {
  /** Where to register the metrics. Default: prom-client's global registry. */
  registry?: PromClient["register"];
  /**
   * Returns a key's `class` label, and must always return the same for a key. Default: the part before the first "/"
   * or ":". After 199 classes, new ones count as "other".
   */
  classify?: (key: string) => string;
}

/**
 * Returns an observer that records the metrics that pawl's alert rules and Grafana dashboard use. Create one per
 * registry, and share it between clients.
 *
 * @param promClient The prom-client module, which pawlock does not install.
 * @throws Error if the registry already has these metrics, or TypeError if an option is unknown.
 * @example
 * import * as promClient from "prom-client";
 * const client = new Client("redis://localhost:6379", { observer: prometheusObserver(promClient) });
 */
export function prometheusObserver(promClient: PromClient, options: PrometheusOptions = {}): Required<Observer> {
  if (typeof promClient?.Histogram !== "function") {
    throw new TypeError('prometheusObserver needs the prom-client module: pass the result of import * as promClient from "prom-client"');
  }
  checkOptions(options, ["registry", "classify"]);
  const { Counter, Gauge, Histogram } = promClient;
  const { registry = promClient.register, classify = prefix } = options;
  const metric = (name: string, help: string, labelNames = ["class"]): MetricOptions =>
    ({ name, help, labelNames, registers: [registry as never] });
  const histogram = (name: string, help: string) => new Histogram({ ...metric(name, help), buckets: BUCKETS });

  const acquires = new Counter(metric("pawl_acquire_total", "Completed acquire attempts, by result.", ["class", "result"]));
  const wait = histogram("pawl_acquire_wait_seconds", "How long callers waited for a lock, until they got it or gave up.");
  const blockerAge = histogram("pawl_blocker_age_seconds", "How long the holder had held a lock when a caller timed out or found it busy.");
  const waiting = new Gauge(metric("pawl_waiting", "Acquire attempts in progress."));
  const held = new Gauge(metric("pawl_held", "Locks that this process holds."));
  const hold = histogram("pawl_hold_seconds", "How long locks were held until they were released.");
  const losses = new Counter(metric("pawl_lost_total", "Locks that were lost before they were released.", ["class", "reason"]));
  const renewals = new Counter(metric("pawl_renew_total", "Renewals of locks.", ["result"]));
  const margin = histogram("pawl_renew_margin_seconds", "How much of the lease was left at a renewal.");

  const watcher: StoreWatcher = {
    [WATCH_STORE]: storeWatches({
      up: new Gauge(metric("pawl_store_up", "1 if the store served the last request, else 0.", ["store"])),
      requests: new Histogram({ ...metric("pawl_store_request_seconds", "How long requests to the store took.", ["store", "op"]), buckets: BUCKETS }),
      pauses: new Counter(metric("pawl_store_pauses_total", "Pauses after a restart or failover that delayed an acquire.", ["store"])),
      paused: new Counter(metric("pawl_store_paused_seconds_total", "How long those pauses are known to last.", ["store"])),
    }),
  };

  // Each series starts at 0, because Prometheus sees no increase from nothing to 1.
  const labelsOf = limitClasses(classify, (labels) => {
    for (const result of RESULTS) acquires.inc({ ...labels, result }, 0);
    for (const reason of REASONS) losses.inc({ ...labels, reason }, 0);
    for (const gauge of [waiting, held]) gauge.inc(labels, 0);
    for (const durations of [wait, blockerAge, hold, margin]) durations.zero(labels);
  });
  const countAcquire = (key: string, waitedMs: number, result: string): void => {
    const labels = labelsOf(key);
    waiting.inc(labels, -1);
    acquires.inc({ ...labels, result }, 1);
    if (result === "acquired") held.inc(labels, 1);
    if (result !== "busy") wait.observe(labels, waitedMs / 1000); // A non-blocking acquire has not waited.
  };
  return {
    ...watcher,
    acquiring: (key) => waiting.inc(labelsOf(key), 1),
    acquired: ({ key }, waitedMs) => countAcquire(key, waitedMs, "acquired"),
    notAcquired(key, waitedMs, result, error) {
      countAcquire(key, waitedMs, result);
      const blocker = error instanceof LockHeldError ? error.holder : undefined;
      const ageMs = blocker && workingFor.get(blocker);
      if (ageMs !== undefined) blockerAge.observe(labelsOf(key), ageMs / 1000);
    },
    renewed({ key }, _tookMs, leftMs) {
      renewals.inc({ result: "renewed" }, 1);
      margin.observe(labelsOf(key), leftMs / 1000);
    },
    renewFailed: () => renewals.inc({ result: "error" }, 1),
    lost({ key }, reason) {
      const labels = labelsOf(key);
      held.inc(labels, -1);
      losses.inc({ ...labels, reason }, 1);
    },
    released({ key }, heldMs) {
      const labels = labelsOf(key);
      held.inc(labels, -1);
      hold.observe(labels, heldMs / 1000);
    },
  };
}

/** Returns the function that gives a key's labels. It calls onNew once for each class. */
function limitClasses(classify: (key: string) => string, onNew: (labels: Labels) => void): (key: string) => Labels {
  const known = new Set<string>();
  const unprintable = new RegExp(UNPRINTABLE, "gu"); // A literal would fail the package's import in a Node without ICU.
  return (key) => {
    let name = (classify(key) || "other").replace(unprintable, "\ufffd");
    if (!known.has(name) && known.size >= MAX_CLASSES - 1) name = "other";
    if (!known.has(name)) {
      known.add(name);
      onNew({ class: name });
    }
    return { class: name };
  };
}

function prefix(key: string): string {
  return key.replace(/[/:].*/s, "");
}
