"""The timers of a client. A thread for each lease would spend its time competing for the GIL."""

import math
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress

from . import clock, native

TICK = 0.5  # The longest sleep, in seconds. It is short because sleeps don't count system suspend.


class Timers:
    """Calls functions at scheduled times, in one native thread, which exits when no timer is left."""

    def __init__(self, on_tick: Callable[[], None] = lambda: None) -> None:
        self._on_tick = on_tick  # called at least once per TICK, as long as a timer is set
        self._due: deque[Callable[[], object]] = deque()  # needs no mutex, because popleft is atomic
        self._changed = native.original("allocate_lock")()  # released to wake the thread
        self._mutex = native.original("RLock")()  # guards the fields below, and is not held during a call
        self._times: dict[Callable[[], object], float] = {}
        self._wake = math.inf
        self._running = False

    def set(self, call: Callable[[], object], at: float) -> None:
        with self._mutex:
            if not self._running:
                native.start_thread(self._run, "pawl timers")
                self._running = True
            self._times[call] = at
            if at < self._wake and self._changed.locked():
                self._changed.release()

    def remove(self, call: Callable[[], object]) -> None:
        with self._mutex:
            self._times.pop(call, None)

    def _run(self) -> None:
        while calls := self._next():
            self._due.extend(calls)
            for call in self._take_due():
                self._call(call)

    def _call(self, call: Callable[[], object]) -> None:
        call()

    def _take_due(self) -> Iterator[Callable[[], object]]:
        with suppress(IndexError):
            while True:
                yield self._due.popleft()

    def _next(self) -> list[Callable[[], object]]:
        """Wait until calls are due, and return them all. One scan per call would be too slow under load."""
        while True:
            self._on_tick()
            with self._mutex:
                if not self._times:
                    self._running = False
                    return []
                first = min(self._times.values())
                now = clock.now()
                if first <= now:
                    due = [call for call, at in self._times.items() if at <= now]
                    due.sort(key=self._times.__getitem__)
                    self._times.update(dict.fromkeys(due, math.inf))
                    return due
                self._wake = min(first, now + TICK)
                pause = self._wake - now
            self._changed.acquire(timeout=pause)


class ParallelTimers(Timers):
    """Starts a thread for each call, so a call that hangs delays no other.

    A busy process starts threads slowly, because each start waits for the GIL. A thread that has finished its
    call therefore also runs the other calls that are due.
    """

    def _call(self, call: Callable[[], object]) -> None:
        def run() -> None:
            call()
            for later in self._take_due():
                later()

        try:
            native.start_thread(run, "pawl renewal")
        except RuntimeError:  # No thread could be started.
            call()
