"""Tells PrometheusObserver how the store responds. Other clients create none of these objects."""

import contextvars
import re
from functools import partial
from typing import Any, NamedTuple

from .._runtime import clock
from .._runtime.native import green
from .._runtime.warnings import Warnings
from .events import Reporter

MEASURED = ("acquire", "renew", "release")


class Pause(NamedTuple):
    """A pause of Redis that has delayed a request. Times are seconds."""

    began_ago: float
    lasts: float  # as far as is known, from its beginning
    left: float  # at most; 0 if it is over
    is_default: bool  # False if the application has asked for it, or the server does not say


class StoreWatch:
    def __init__(self, metrics: object, store_name: str) -> None:
        self._reporter = Reporter(metrics, may_block=False)
        self._context = contextvars.Context()
        self._background: Warnings | None = None
        self._store = re.sub(r"^the store |://.*", "", store_name)  # the URL's scheme
        self._reporter.report(self._context, "opened", self._store)

    def report_through(self, background: Warnings) -> None:
        """Name what reports for native threads under gevent. A fork replaces it."""
        self._background = background

    def failed(self, op: str, sent: float, native: bool = False) -> None:
        """Record a request that got no response."""
        self._answered(op, clock.now() - sent, native, served=False)

    def responded(
        self, op: str, sent: float, status: int, answer: dict[str, Any], pause: Pause | None, native: bool
    ) -> None:
        took = max(0, clock.now() - sent - answer.get("waited_ms", 0) / 1000)
        if status in (200, 410) or status >= 500:
            self._answered(op, took, native, served=status < 500)
        if status == 423:
            self._answered(op, None, native, served=True)  # It may have waited for the holder.
        if pause and op == "acquire":
            self._reporter.report(self._context, "paused", self._store, pause)

    def _answered(self, op: str, took: float | None, native: bool, served: bool) -> None:
        if op not in MEASURED:
            return
        report = partial(self._reporter.report, self._context, "answered", self._store, op, took, served)
        if native and self._background and green():  # Green locks would hang a native thread.
            self._background.add(report)
        else:
            report()
