"""The timers of a client. A thread for each lease would spend its time competing for the GIL."""

import heapq
import math
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress

from . import clock, native

TICK = 0.5  # The longest sleep, in seconds. It is short because sleeps don't count system suspend.


class _Timer:
    __slots__ = ("at", "call")

    def __init__(self, at: float, call: Callable[[], object]) -> None:
        self.at = at
        self.call: Callable[[], object] | None = call  # None once it is removed or replaced


class _Schedule:
    """Timers by their time. Only the timers' thread uses it."""

    def __init__(self) -> None:
        self._heap: list[tuple[float, int, _Timer]] = []
        self._added = 0  # keeps the order of equal times

    def add(self, timer: _Timer) -> None:
        if timer.call:  # Most leases are released before their timers get here.
            self._added += 1
            heapq.heappush(self._heap, (timer.at, self._added, timer))

    def compact(self, live: int) -> None:
        """Drop the removed timers, if they outnumber the live ones."""
        if len(self._heap) > 2 * live:
            self._heap = [item for item in self._heap if item[2].call]
            heapq.heapify(self._heap)

    def first(self) -> float:
        return self._heap[0][0] if self._heap else math.inf

    def pop_due(self, now: float) -> list[Callable[[], object]]:
        due = []
        while self.first() <= now:
            _, _, timer = heapq.heappop(self._heap)
            if call := timer.call:
                due.append(call)
        return due


class Timers:
    """Calls functions at scheduled times, in one native thread, which exits when no timer is left.

    A timer that has fired counts until it is removed.

    set and remove take no mutex while that thread runs. Beside a busy event loop, a thread that has waited
    for a mutex then waits milliseconds for the GIL, so the callers would pile up. Instead, set adds its timer
    and then reads _running and _wake, and the thread writes those two and then looks for timers. At least one
    of them sees the other's change.
    """

    def __init__(self, on_tick: Callable[[], None] = lambda: None) -> None:
        self._on_tick = on_tick  # called at least once per TICK, as long as a timer is set
        self._times: dict[Callable[[], object], _Timer] = {}
        self._new: deque[_Timer] = deque()  # those that are not in _schedule yet
        self._schedule = _Schedule()
        self._due: deque[Callable[[], object]] = deque()

        self._changed = native.original("allocate_lock")()  # released to wake the thread
        self._wake = math.inf  # The thread reads _new again by then.
        self._mutex = native.original("RLock")()  # held to change _running
        self._running = False

    def set(self, call: Callable[[], object], at: float) -> None:
        """Set or move the timer of call. If the thread can't be started, raise RuntimeError instead."""
        replaced = self._times.get(call)
        timer = _Timer(at, call)
        self._new.append(timer)
        self._times[call] = timer
        if replaced:
            replaced.call = None

        if not self._running:
            self._start_for(call)
        if at < self._wake and self._changed.locked():
            with suppress(RuntimeError):  # Another thread has just released it.
                self._changed.release()

    def remove(self, call: Callable[[], object]) -> None:
        if timer := self._times.pop(call, None):
            timer.call = None

    def has_due(self) -> bool:
        """Report whether further calls are about to be made."""
        return bool(self._due)

    def _start_for(self, call: Callable[[], object]) -> None:
        with self._mutex:
            if self._running:
                return
            try:
                native.start_thread(self._run, "pawl timers")
            except BaseException:
                self.remove(call)
                raise
            self._running = True

    def _stop_if_idle(self) -> bool:
        with self._mutex:
            self._running = False
            if self._times:
                self._running = True
            return not self._running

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
        """Wait until calls are due, and return them all, earliest first."""
        schedule = self._schedule
        while True:
            self._on_tick()
            now = clock.now()
            self._wake = now + TICK
            for _ in range(len(self._new)):
                schedule.add(self._new.popleft())
            schedule.compact(live=len(self._times))

            if not self._times and self._stop_if_idle():
                return []
            if due := schedule.pop_due(now):
                return due
            self._wake = min(schedule.first(), now + TICK)
            self._changed.acquire(timeout=self._wake - now)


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
