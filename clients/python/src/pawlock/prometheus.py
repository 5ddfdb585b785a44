"""Lock metrics for Prometheus. This module needs prometheus_client, which pawlock does not install."""

import re
import threading
from collections.abc import Callable
from typing import NamedTuple

from prometheus_client import REGISTRY, CollectorRegistry, Counter, Gauge, Histogram

from ._errors import LockHeldError, LockLostError, PawlError
from ._hold.lease import Lease
from ._observe.store_metrics import StoreMetrics
from ._observer import Observer
from ._values import working_for

__all__ = ["PrometheusObserver"]

# test/clients compares the metrics with those of metrics/pawlprom.
_BUCKETS = (0.001, 0.005, 0.025, 0.1, 0.5, 1, 2.5, 5, 7.5, 10, 20, 30, 60, 300, 1800, 7200)
_RESULTS = ("acquired", "busy", "timeout", "canceled", "error")
_REASONS = ("expired", "stolen", "forced", "deleted", "max-hold", "suspended", "closed")
_MAX_CLASSES = 200  # including "other"
# Control characters would affect a reader's terminal, and a surrogate would fail every scrape.
_UNPRINTABLE = re.compile(r"[\x00-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ud800-\udfff]")


class _Series(NamedTuple):
    """The series of one key class. They are cached, because a lookup by labels is slower than an update."""

    name: str
    acquires: dict[str, Counter]
    waiting: Gauge
    held: Gauge
    wait: Histogram
    blocker_age: Histogram
    hold: Histogram
    margin: Histogram


class PrometheusObserver(Observer):
    """Records the metrics that pawl's alert rules and Grafana dashboard use.

    Create one per registry, and share it between clients::

        client = pawlock.Client("redis://localhost:6379", observer=PrometheusObserver())

    Args:
        registry: Where to register the metrics. Defaults to prometheus_client's global registry.
        classify: Returns a key's `class` label, and must always return the same for a key. Defaults to the
            part before the first "/" or ":". After 199 classes, new ones count as "other".

    Raises:
        ValueError: The registry already has these metrics.
    """

    def __init__(
        self, *, registry: CollectorRegistry = REGISTRY, classify: Callable[[str], str] | None = None
    ) -> None:
        def counter(name: str, text: str, *labels: str) -> Counter:
            return Counter(name, text, labels, registry=registry)

        def gauge(name: str, text: str) -> Gauge:
            return Gauge(name, text, ["class"], registry=registry, multiprocess_mode="livesum")

        def histogram(name: str, text: str) -> Histogram:
            return Histogram(name, text, ["class"], registry=registry, buckets=_BUCKETS)

        self._never_blocks = type(self) is PrometheusObserver and classify is None  # No user code runs.
        self._classify = classify or _prefix
        self._classes: dict[str, _Series] = {}
        self._adding_class = threading.Lock()
        self._acquires = counter(
            "pawl_acquire_total", "Completed acquire attempts, by result.", "class", "result"
        )
        self._wait = histogram(
            "pawl_acquire_wait_seconds", "How long callers waited for a lock, until they got it or gave up."
        )
        self._blocker_age = histogram(
            "pawl_blocker_age_seconds",
            "How long the holder had held a lock when a caller timed out or found it busy.",
        )
        self._waiting = gauge("pawl_waiting", "Acquire attempts in progress.")
        self._held = gauge("pawl_held", "Locks that this process holds.")
        self._hold = histogram("pawl_hold_seconds", "How long locks were held until they were released.")
        self._losses = counter(
            "pawl_lost_total", "Locks that were lost before they were released.", "class", "reason"
        )
        self._renewals = counter("pawl_renew_total", "Renewals of locks.", "result")
        self._margin = histogram("pawl_renew_margin_seconds", "How much of the lease was left at a renewal.")
        self._store_metrics = StoreMetrics(registry, _BUCKETS)

    def acquiring(self, key: str) -> None:
        self._class_of(key).waiting.inc()

    def acquired(self, lease: Lease, waited: float) -> None:
        series = self._class_of(lease.key)
        series.held.inc()
        _count_acquire(series, waited, "acquired")

    def not_acquired(self, key: str, waited: float, result: str, error: BaseException) -> None:
        series = self._class_of(key)
        _count_acquire(series, waited, result)
        blocker = error.holder if isinstance(error, LockHeldError) else None
        if blocker and (age := working_for(blocker)) is not None:
            series.blocker_age.observe(age)

    def renewed(self, lease: Lease, took: float, left: float) -> None:
        self._renewals.labels("renewed").inc()
        self._class_of(lease.key).margin.observe(left)

    def renew_failed(self, lease: Lease, left: float, error: PawlError) -> None:
        self._renewals.labels("error").inc()

    def lost(self, lease: Lease, reason: str, error: LockLostError) -> None:
        series = self._class_of(lease.key)
        series.held.dec()
        self._losses.labels(series.name, reason).inc()

    def released(self, lease: Lease, held: float, error: BaseException | None) -> None:
        series = self._class_of(lease.key)
        series.held.dec()
        series.hold.observe(held)

    def _class_of(self, key: str) -> _Series:
        name = _UNPRINTABLE.sub("\ufffd", self._classify(key) or "other")
        if series := self._classes.get(name):
            return series
        with self._adding_class:
            if name not in self._classes and len(self._classes) >= _MAX_CLASSES - 1:
                name = "other"
            if name not in self._classes:
                self._classes[name] = self._new_series(name)
            return self._classes[name]

    def _new_series(self, name: str) -> _Series:
        """Start each series at 0, because Prometheus sees no increase from nothing to 1."""
        for reason in _REASONS:
            self._losses.labels(name, reason)
        return _Series(
            name,
            acquires={result: self._acquires.labels(name, result) for result in _RESULTS},
            waiting=self._waiting.labels(name),
            held=self._held.labels(name),
            wait=self._wait.labels(name),
            blocker_age=self._blocker_age.labels(name),
            hold=self._hold.labels(name),
            margin=self._margin.labels(name),
        )


def _count_acquire(series: _Series, waited: float, result: str) -> None:
    series.waiting.dec()
    series.acquires[result].inc()
    if result != "busy":  # A non-blocking acquire has not waited.
        series.wait.observe(waited)


def _prefix(key: str) -> str:
    return key.partition("/")[0].partition(":")[0]
