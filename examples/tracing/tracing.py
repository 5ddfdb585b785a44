"""An observer that adds OpenTelemetry spans for locks. See docs/guides/metrics.md#opentelemetry."""

import time
from typing import ClassVar

import pawlock
from opentelemetry import trace

tracer = trace.get_tracer("pawlock")


def start(name: str, key: str, waited: float = 0) -> trace.Span:
    began = time.time_ns() - int(waited * 1e9)
    return tracer.start_span(name, attributes={"pawl.lock.key": key}, start_time=began)


def end(span: trace.Span, error: BaseException | None) -> None:
    if error:
        span.set_status(trace.StatusCode.ERROR, str(error))
    span.end()


class Tracing(pawlock.Observer):
    holds: ClassVar[dict[pawlock.Lease, trace.Span]] = {}

    def acquired(self, lease: pawlock.Lease, waited: float) -> None:
        start("lock acquire", lease.key, waited).end()
        self.holds[lease] = start("lock hold", lease.key)

    def not_acquired(self, key: str, waited: float, result: str, error: BaseException) -> None:
        end(start("lock acquire", key, waited), None if result == "busy" else error)

    def released(self, lease: pawlock.Lease, held: float, error: BaseException | None) -> None:
        end(self.holds.pop(lease), error)

    def lost(self, lease: pawlock.Lease, reason: str, error: pawlock.LockLostError) -> None:
        end(self.holds.pop(lease), error)
