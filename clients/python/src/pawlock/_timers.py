"""The timers of a client. A thread for each lease would spend its time competing for the GIL."""

import math
import os
import threading
from collections.abc import Callable

from . import _clock

TICK = 0.5  # A sleep stands still while the machine is suspended, so none is longer.


class Timers:
    """Calls functions at their time, in one thread. The thread ends when all have been removed."""

    def __init__(self) -> None:
        self._changed = threading.Condition()  # guards the fields below, and is not held during a call
        self._times: dict[Callable[[], object], float] = {}
        self._wake = math.inf
        self._running = False

    def set(self, call: Callable[[], object], at: float) -> None:
        with self._changed:
            if not self._running:
                threading.Thread(target=self._run, name="pawl timers", daemon=True).start()
                self._running = True
            self._times[call] = at
            if at < self._wake:
                self._changed.notify()

    def remove(self, call: Callable[[], object]) -> None:
        with self._changed:
            self._times.pop(call, None)

    def _run(self) -> None:
        while call := self._next():
            call()

    def _next(self) -> Callable[[], object] | None:
        with self._changed:
            while self._times:
                call, now = min(self._times, key=self._times.__getitem__), _clock.now()
                if self._times[call] <= now:
                    self._times[call] = math.inf
                    return call
                self._wake = min(self._times[call], now + TICK)
                self._changed.wait(self._wake - now)
            self._running = False
            return None


class Keeper:
    """The timers of one process. Deadlines have their own, so that a crowd of renewals delays no loss."""

    def __init__(self) -> None:
        self.pid, self.deadlines, self.renewals = os.getpid(), Timers(), Timers()
