"""A multi's visit to its client's lobby. It does what the Lobby of _rules/multi_wait.py decides."""

import asyncio
from contextlib import suppress
from functools import partial

from .._hold.keeper import Keeper
from .._hold.lease import Lease
from .._requests.turns import Abort
from .._rules.multi_wait import BRIEF, Visit
from .._runtime import clock, ctrl_c, native


class LobbyVisit:
    """Waits in the lobby for one call of a multi, in a thread or in a task, and leaves it again.

    keys are those that the multi wants exclusively. It is admitted at the latest at patient_until.
    """

    def __init__(self, keeper: Keeper, keys: list[str], patient_until: float) -> None:
        self._keeper = keeper
        self._visit = Visit(keys)
        self._patient_until = patient_until

        self._unended: set[Lease] = set()
        self._ended_keys: set[str] = set()  # Their leases have ended, but the visit still counts on them.

    @property
    def has_rival(self) -> bool:
        return self._visit.rival

    def enter(self, must_queue: bool) -> str | None:
        """Return the key for which the multi must wait, if any."""
        lobby = self._keeper.lobby
        with self._keeper.lobby_mutex:
            lobby.enter(self._visit)
            if must_queue:
                lobby.admit(self._visit)
            return None if self._visit.admitted else lobby.blocker(self._visit)

    def wait(self, abort: Abort) -> None:
        """Block until the multi is admitted, or abort is set."""
        woken = native.callers_event()
        home = native.thread_of_greenlets()

        def wake() -> None:
            if native.thread_of_greenlets() == home:  # Another thread can't wake a greenlet.
                woken.set()

        self._visit.wake = wake
        abort.on_set(woken.set)
        while not (self._visit.admitted or abort.is_set()):
            ctrl_c.wait(woken.wait, self._next_sleep())
            self._tolerate()

    async def wait_async(self, abort: Abort) -> None:
        """Like wait, but without a thread."""
        loop = asyncio.get_running_loop()
        woken = asyncio.Event()
        timer: asyncio.TimerHandle

        def wake() -> None:
            with suppress(RuntimeError):  # The loop is closed.
                loop.call_soon_threadsafe(woken.set)

        def tick() -> None:
            nonlocal timer
            self._tolerate()
            if self._visit.admitted:
                woken.set()
            else:
                timer = loop.call_later(self._next_sleep(), tick)

        self._visit.wake = wake
        abort.on_set(wake)
        if self._visit.admitted or abort.is_set():  # Either may have happened during the setup.
            return

        timer = loop.call_later(self._next_sleep(), tick)
        try:
            await woken.wait()
        finally:
            timer.cancel()

    def _next_sleep(self) -> float:
        interval = BRIEF if self._visit.tolerated else self._visit.first_wait()
        return max(min(interval, self._patient_until - clock.now()), 0)

    def _tolerate(self) -> None:
        with self._keeper.lobby_mutex:
            if clock.now() >= self._patient_until:
                self._keeper.lobby.admit(self._visit)
            else:
                self._keeper.lobby.tolerate(self._visit)

    def wanted_keys(self) -> list[str]:
        """Return the keys that other visits have too."""
        with self._keeper.lobby_mutex:
            return self._keeper.lobby.wanted_keys(self._visit)

    def narrow(self, key: str | None) -> None:
        """Count only on key, or on no key, until widen is called."""
        with self._keeper.lobby_mutex:
            self._keeper.lobby.narrow(self._visit, key)

    def widen(self) -> None:
        with self._keeper.lobby_mutex:
            self._keeper.lobby.widen(self._visit)

    def leave(self) -> None:
        """Leave all keys. Calling it twice is safe."""
        self._keeper.leave_lobby(self._visit, self._visit.keys)

    def leave_after(self, leases: list[Lease]) -> None:
        """Leave each key when its lease is lost, or the store has responded to its release."""
        self._unended.update(leases)
        for lease in leases:
            lease._after_end(partial(self._note_end, lease))

    def _note_end(self, lease: Lease) -> None:
        self._ended_keys.add(lease.key)
        self._unended.discard(lease)

        # Leases that are released together leave together, when the last one ends. Otherwise a visit that
        # needs one of their keys would always pass an older visit that needs several.
        if not self._keeper.releasing.isdisjoint(self._unended):
            return

        # Forget the keys only afterwards, because a signal handler may raise. Leaving a key twice is safe.
        keys = sorted(self._ended_keys)
        self._keeper.leave_lobby(self._visit, keys)
        self._ended_keys.difference_update(keys)
