"""Logs lost leases in the background. The thread that detects a loss must not wait for a log handler."""

import threading
from collections import deque
from collections.abc import Callable
from contextlib import suppress

from . import native


class Warnings:
    """Calls each function that logs a loss, or reports to an observer, in another thread.

    Under gevent and eventlet, the logging module's locks are green. A native thread that takes one can hang a
    greenlet, or crash the process as it exits. In that case a green thread runs the calls instead.
    """

    def __init__(self, may_come: Callable[[], object]) -> None:
        self._may_come = may_come
        self._waiting: deque[Callable[[], None]] = deque()
        self._collecting = False

    def expect(self) -> None:
        """Start the green thread, if one is needed. The acquiring thread calls this once may_come is true."""
        if native.green() and not self._collecting:
            self._collecting = True
            threading.Thread(target=self._collect, name="pawl warning", daemon=True).start()

    def add(self, call: Callable[[], None]) -> None:
        if native.green():
            self._waiting.append(call)
        else:
            with suppress(RuntimeError):
                native.start_thread(call, "pawl warning")

    def _collect(self) -> None:
        try:
            while self._may_come() or self._waiting:
                # Don't use time.sleep. If threading is not patched, this thread is native, and time.sleep
                # would run greenlets in it, which can crash the process as it exits.
                threading.Event().wait(native.POLL)
                while self._waiting:
                    self._waiting.popleft()()
        finally:
            self._collecting = False
