"""Delivers events to an observer. A client without an observer creates none of these objects."""

import asyncio
import contextvars
import logging
import os
import threading
from collections import deque
from collections.abc import Callable
from contextlib import AbstractContextManager
from functools import partial
from types import TracebackType
from typing import TYPE_CHECKING

from .._errors import AbortedError, LockHeldError
from .._runtime import clock, native, signals

if TYPE_CHECKING:
    from typing_extensions import Self

DELIVERY_TIMEOUT = 1.0  # how long a holder waits for an observer call in another thread


class Reporter:
    """Calls a client's observer, and keeps its exceptions away from the locks."""

    def __init__(self, observer: object, may_block: bool) -> None:
        self._observer = observer
        self.may_block = may_block
        self._logged: set[str] = set()

    def report(self, context: contextvars.Context, event: str, *args: object) -> None:
        try:
            context.copy().run(getattr(self._observer, event), *args)
        except BaseException as error:
            if _interrupts_the_caller(error):
                raise
            if event not in self._logged:
                self._logged.add(event)
                logging.getLogger("pawlock").exception("observer.%s failed. This is logged only once", event)


def _interrupts_the_caller(error: BaseException) -> bool:
    """Report whether error came from outside the observer: Ctrl-C, a signal handler or a gevent Timeout."""
    can_be_interrupted = native.green() or threading.current_thread() is threading.main_thread()
    if not can_be_interrupted:
        return False
    if signals.is_from_signal(error):  # It may be an ordinary Exception, such as a task queue's time limit.
        return True
    return not isinstance(error, Exception | asyncio.CancelledError)


class AcquireEvents:
    """Reports one start and one outcome of an acquire, even if both a task and its thread enter it."""

    def __init__(self, reporter: Reporter, key: str, wait: float) -> None:
        self.report: Callable[..., None] = partial(reporter.report, contextvars.copy_context())
        self.may_block = reporter.may_block
        self._key = key
        self._wait = wait
        self._began = clock.now()
        self._started = False
        self._finished = threading.Lock()  # acquired by the first outcome, and never released

    def __enter__(self) -> "Self":
        if not self._started:
            self._started = True
            try:
                self.report("acquiring", self._key)
            except BaseException as interrupt:
                self._fail(interrupt)
                raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if error is not None:
            self._fail(error)

    def finish(self) -> float | None:
        """Return how long the caller waited, or None if the acquire already has an outcome."""
        return clock.now() - self._began if self._finished.acquire(blocking=False) else None

    def _fail(self, error: BaseException) -> None:
        if isinstance(error, AbortedError):
            error = asyncio.CancelledError()  # the exception that the caller gets
        if (waited := self.finish()) is not None:
            self.report("not_acquired", self._key, waited, self._result(error), error)

    def _result(self, error: BaseException) -> str:
        if isinstance(error, LockHeldError):
            return "timeout" if self._wait else "busy"
        return "error" if isinstance(error, Exception) else "canceled"


class LeaseEvents:
    """Queues the events of one lease, which occur under its mutex, and delivers them in order outside it.

    An observer that ran under that mutex would block lease.check, and the thread that watches all deadlines.
    """

    def __init__(self, acquire: AcquireEvents, lease_mutex: AbstractContextManager[object]) -> None:
        self._report = acquire.report
        self.may_block = acquire.may_block
        self._pid = os.getpid()
        self.began = clock.now()
        self._delivering = threading.RLock()  # Lock order: this first, then the lease's mutex.
        self._lease_mutex = lease_mutex  # guards the fields below
        self._queue: deque[tuple[object, ...]] = deque()
        self._ended = False

    def add(self, event: str, *args: object) -> None:
        with self._lease_mutex:
            if not self._ended:
                self._ended = event in ("lost", "released")
                self._queue.append((event, *args))

    def deliver(self) -> None:
        """Deliver the queued events, or wait while another thread does, as the process may exit next."""
        while os.getpid() == self._pid and self._delivering.acquire(timeout=DELIVERY_TIMEOUT):
            try:
                with self._lease_mutex:
                    if not self._queue:
                        return
                    event = self._queue.popleft()
                self._report(*event)
            finally:
                self._delivering.release()
