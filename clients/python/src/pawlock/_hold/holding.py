"""Lists a client's leases by key, and asks the store about rivals. _rules/holdings.py has the rule."""

import math
from collections import Counter
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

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

        # One look-up of a key answers for all its manual leases. Those that are asked about while it is in
        # flight share the next one.
        self._to_look_up: dict[str, dict[Entry, Holding]] = {}
        self._looking_since: dict[str, float] = {}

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

        if entry.is_in_doubt():  # A new lease may have asked too early.
            self.ask_soon(entry)

    def remove(self, entry: Entry) -> None:
        with self._mutex:
            self._listed.remove(entry)
            self._holdings.pop(entry, None)

    def lose(self, entry: Entry, forced: bool, working: bool) -> None:
        """Record the store's word that a lease is gone. It stays listed while its block stops."""
        with self._mutex:
            holding = self._holdings.pop(entry, None)
            margin = self._listed.lose(entry, forced, working, holding.ttl if holding else 0)

        def end_margin() -> None:
            self._deadlines.remove(end_margin)
            self.remove(entry)

        # No caller waits for a lease outside a block. If it stayed listed, each new permit of a semaphore
        # would find no room, and would ask about all the others.
        if margin and working:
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

    def ask_soon(self, *entries: Entry) -> None:
        """Ask the store about entries in native threads, which a hung request or a greenlet can't delay."""
        to_renew: list[tuple[Entry, Holding]] = []
        keys: set[str] = set()
        with self._mutex:
            for entry in entries:
                holding = self._holdings.get(entry)
                if holding is None or _is_recent(holding.asked_at):
                    continue

                holding.asked_at = clock.now()
                if holding.is_manual:  # A renewal would give a hung holder another TTL.
                    self._to_look_up.setdefault(entry.key, {})[entry] = holding
                    keys.add(entry.key)
                else:
                    to_renew.append((entry, holding))

        for key in keys:
            self._look_up_soon(key)
        for entry, holding in to_renew:
            self._start(partial(self._renew, entry, holding))

    def ask_about_keys(self, keys: Iterable[str]) -> None:
        """Ask the store about all leases on keys, although no new lease waits for them yet."""
        with self._mutex:
            entries = [entry for key in keys for entry in self._listed.on_key(key)]
        self.ask_soon(*entries)

    def _start(self, call: Callable[[], None]) -> None:
        def run() -> None:
            self._renewals.remove(run)
            call()

        with suppress(RuntimeError):  # No thread could be started. The wait asks again.
            self._renewals.set(run, 0)

    def _renew(self, entry: Entry, holding: Holding) -> None:
        if self._remove_if_abandoned(entry, holding):
            return

        doubts = entry.doubts
        is_in_store = holding.renew() is None
        if self._record(entry, holding, doubts, is_in_store):
            self.ask_soon(entry)

    def _look_up_soon(self, key: str) -> None:
        """Start a look-up for the manual leases that await one, unless another is in flight."""
        with self._mutex:
            if key not in self._to_look_up or _is_recent(self._looking_since.get(key, -math.inf)):
                return
            began = self._looking_since[key] = clock.now()

        def look_up() -> None:
            self._look_up(key)
            with self._mutex:
                if self._looking_since.get(key) == began:  # Otherwise it has hung, and another has begun.
                    del self._looking_since[key]
            self._look_up_soon(key)

        self._start(look_up)

    def _look_up(self, key: str) -> None:
        with self._mutex:
            asked = self._to_look_up.pop(key, {})
            doubts = {entry: entry.doubts for entry in asked}
            repeated = self._repeated_tokens(key)

        live = [pair for pair in asked.items() if not self._remove_if_abandoned(*pair)]
        if not live:
            return
        tokens = _listed_tokens(live[0][1].server, key)

        again = []
        for entry, holding in live:
            # The list may be truncated, and only a renewal reports why a lease was lost.
            is_unlisted = tokens is not None and holding.token not in tokens
            if is_unlisted or holding.token in repeated:
                self._start(partial(self._renew, entry, holding))
            elif self._record(entry, holding, doubts[entry], is_in_store=tokens is not None):
                again.append(entry)
        self.ask_soon(*again)

    def _record(self, entry: Entry, holding: Holding, doubts: int, is_in_store: bool) -> bool:
        """Record a response. Report whether a new lease has come since the request, and needs a later one."""
        with self._mutex:
            holding.asked_at = -math.inf
            if is_in_store:
                entry.confirm(doubts)
            return entry.doubts > doubts and entry.is_in_doubt()

    def _remove_if_abandoned(self, entry: Entry, holding: Holding) -> bool:
        """Report whether a lease has ended. It may not have said so, if a signal interrupted its release."""
        if holding.holder():
            return False

        with self._mutex:
            if self._holdings.get(entry) is holding:  # Otherwise it has its margin, or has become a lease.
                self.remove(entry)
        return True

    def _repeated_tokens(self, key: str) -> set[int]:
        """Return the tokens that identify no lease. A store that has lost data may issue one again."""
        holdings = (self._holdings.get(entry) for entry in self._listed.on_key(key))
        counts = Counter(holding.token for holding in holdings if holding)
        return {token for token, count in counts.items() if count > 1}


def _is_recent(began: float) -> bool:
    """Report whether a request in flight is still shared. After that, it may have been lost."""
    return clock.now() < began + ASK_EVERY / 2


def _listed_tokens(server: Server, key: str) -> set[int] | None:
    """Return the tokens that the store lists for key, or None if it is unavailable."""
    try:
        holders = server.send("lock", key, None, LOOK_TIMEOUT, native=True)["holders"]
    except UnavailableError:
        return None
    except PawlError:  # The server will never respond to a look-up. A stub may not know the route.
        return set()
    return {holder.get("token") for holder in holders}
