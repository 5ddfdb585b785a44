"""The pawl_store_ metrics of PrometheusObserver. They follow metrics/internal/measure."""

import math
import threading
from collections.abc import Sequence

from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram

from .._runtime import clock
from .store_watch import Pause


class StoreMetrics:
    """The metrics of all stores of one registry."""

    def __init__(self, registry: CollectorRegistry, buckets: Sequence[float]) -> None:
        self._up = Gauge(
            "pawl_store_up",
            "1 if the store served the last request, else 0.",
            ["store"],
            registry=registry,
            multiprocess_mode="livesum",
        )
        self._requests = Histogram(
            "pawl_store_request_seconds",
            "How long requests to the store took.",
            ["store", "op"],
            registry=registry,
            buckets=buckets,
        )
        self._pauses = Counter(
            "pawl_store_pauses_total",
            "Pauses after a restart or failover that delayed an acquire.",
            ["store"],
            registry=registry,
        )
        self._paused = Counter(
            "pawl_store_paused_seconds_total",
            "How long those pauses are known to last.",
            ["store"],
            registry=registry,
        )
        self._counting = threading.Lock()  # guards the next field
        self._last_pause: dict[str, tuple[float, float]] = {}  # its latest end, and until when it is counted

    def opened(self, store: str) -> None:
        """Start the counters at 0, because Prometheus sees no increase from nothing to 1."""
        self._pauses.labels(store)
        self._paused.labels(store)

    def answered(self, store: str, op: str, took: float | None, served: bool) -> None:
        self._up.labels(store).set(served)
        if took is not None:
            self._requests.labels(store, op).observe(took)

    def paused(self, store: str, pause: Pause) -> None:
        """Count a pause once, however many requests it delays."""
        now = clock.now()
        began = now - pause.began_ago
        known_until = began + pause.lasts
        with self._counting:
            ends, counted = self._last_pause.get(store, (-math.inf, -math.inf))
            is_new = began - ends > 1
            if is_new:
                counted = began
            latest = now + pause.left if pause.left else known_until
            self._last_pause[store] = max(ends, latest), max(counted, known_until)
        self._pauses.labels(store).inc(is_new)
        self._paused.labels(store).inc(max(0, known_until - counted))
