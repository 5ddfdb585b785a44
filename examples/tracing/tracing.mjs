// An observer that adds OpenTelemetry spans for locks. See docs/guides/metrics.md#opentelemetry.
import { SpanStatusCode, trace } from "@opentelemetry/api";

const tracer = trace.getTracer("pawlock");
const holds = new WeakMap();

function start(name, key, waitedMs = 0) {
  return tracer.startSpan(name, { attributes: { "pawl.lock.key": key }, startTime: Date.now() - waitedMs });
}

function end(span, error) {
  if (error) span.setStatus({ code: SpanStatusCode.ERROR, message: String(error) });
  span.end();
}

export const tracing = {
  acquired(lease, waitedMs) {
    start("lock acquire", lease.key, waitedMs).end();
    holds.set(lease, start("lock hold", lease.key));
  },
  notAcquired(key, waitedMs, result, error) {
    end(start("lock acquire", key, waitedMs), result === "busy" ? undefined : error);
  },
  released: (lease, _, error) => end(holds.get(lease), error),
  lost: (lease, _, error) => end(holds.get(lease), error),
};
