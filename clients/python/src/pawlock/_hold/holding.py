"""Lists a client's leases by key, and asks the store about rivals. _rules/holdings.py has the rule."""

import math
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass

from .._errors import PawlError, UnavailableError
from .._requests.server import LOOK_TIMEOUT, Server
from .._rules.holdings import ASK_EVERY, Entry, Holdings, Result, Rival, Step, Verdict, Wait
from .._runtime import clock, native
from .._runtime.timers import Timers
from .._values import Holder


@dataclass(slots=True)
class Holding:
    """A lease or a withheld grant, as a new lease on its key sees it."""

    server: Server
    token: int
    ttl: float
    is_manual: bool  # whether only its holder may extend it
    holder: Callable[[], Holder | None]  # returns None once it has ended
    renew: Callable[[], PawlError | None]  # returns its error. It tells the holder of a loss.
    asked_at: float = -math.inf  # when the request about it that is in flight began


class ClientHoldings:
    """The Holdings of one client in one process, with their mutex and their timers."""

    def __init__(self, deadlines: Timers, renewals: Timers) -> None:
        self._deadlines = deadlines
        self._renewals = renewals

        # Guards the fields below. It may be taken under a lease's mutex, and no other is taken under it.
        self._mutex = native.original("RLock")()
        self._listed = Holdings()
        self._holdings: dict[Entry, Holding] = {}  # An entry has none between add and attach.

    # What has happened to a lease

    def add(self, entry: Entry) -> list[Rival]:
        with self._mutex:
            return self._listed.add(entry)

    def attach(self, entry: Entry, holding: Holding) -> None:
        """Say how to ask about entry from now on."""
        with self._mutex:
            if not entry.is_listed:
                return
            self._holdings[entry] = holding

        if entry.doubts:  # A new lease may have asked too early.
            self.ask_soon(entry)

    def remove(self, entry: Entry) -> None:
        with self._mutex:
            self._listed.remove(entry)
            self._holdings.pop(entry, None)

    def lose(self, entry: Entry, forced: bool, working: bool) -> None:
        """Record the store's word that a lease is gone. It stays listed while its work stops."""
        with self._mutex:
            holding = self._holdings.pop(entry, None)
            margin = self._listed.lose(entry, forced, working, holding.ttl if holding else 0)

        def end_margin() -> None:
            self._deadlines.remove(end_margin)
            self.remove(entry)

        if margin:
            self._deadlines.set(end_margin, clock.now() + margin)
        else:
            self.remove(entry)

    # The wait of a new lease

    def next(self, wait: Wait) -> Step | None:
        with self._mutex:
            return wait.next(clock.now())

    def renewed(self, wait: Wait, result: Result) -> Verdict:
        with self._mutex:
            return wait.renewed(result)

    def holder(self, entry: Entry) -> Holder | None:
        holding = self._holdings.get(entry)
        return holding.holder() if holding else None

    # Asking the store

    def ask_soon(self, entry: Entry) -> None:
        """Ask the store about entry in a native thread, which a hung request or a greenlet can't delay."""
        with self._mutex:
            holding = self._holdings.get(entry)
            if holding is None or not entry.is_in_doubt():
                return
            # Many new leases can have the same rivals. They share a request, unless it seems to hang.
            if clock.now() < holding.asked_at + ASK_EVERY / 2:
                return
            holding.asked_at = clock.now()

        def ask() -> None:
            self._renewals.remove(ask)
            self._ask(entry, holding)

        with suppress(RuntimeError):  # No thread could be started. The wait asks again.
            self._renewals.set(ask, 0)

    def _ask(self, entry: Entry, holding: Holding) -> None:
        if not holding.holder():
            self._remove_abandoned(entry, holding)
            return

        doubts = entry.doubts
        is_in_store = self._is_in_store(entry, holding)
        with self._mutex:
            holding.asked_at = -math.inf
            if is_in_store:
                entry.confirm(doubts)

        if entry.doubts > doubts:  # A new lease has come since the request was sent, and needs a later one.
            self.ask_soon(entry)

    def _remove_abandoned(self, entry: Entry, holding: Holding) -> None:
        """Remove what has ended without saying so, as when a signal handler has interrupted its release."""
        with self._mutex:
            if self._holdings.get(entry) is holding:  # Otherwise it has its margin, or has become a lease.
                self.remove(entry)

    def _is_in_store(self, entry: Entry, holding: Holding) -> bool:
        # A renewal would give a hung holder another TTL, so look a manual lease up first. If it is missing,
        # renew it anyway, because only a renewal reports why it was lost.
        if holding.is_manual and self._has_own_token(entry, holding):
            try:
                if _look_up(holding, entry.key):
                    return True
            except UnavailableError:
                return False
            except PawlError:  # The server will never respond to a look-up. A stub may not know the route.
                pass
        return holding.renew() is None

    def _has_own_token(self, entry: Entry, holding: Holding) -> bool:
        """Report whether the token identifies the lease. A store that has lost data may issue it again."""
        with self._mutex:
            others = [self._holdings.get(other) for other in self._listed.on_key(entry.key)]
        return not any(other and other is not holding and other.token == holding.token for other in others)


def _look_up(holding: Holding, key: str) -> bool:
    holders = holding.server.send("lock", key, None, LOOK_TIMEOUT, native=True)["holders"]
    return any(holder.get("token") == holding.token for holder in holders)
