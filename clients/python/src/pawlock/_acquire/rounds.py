"""A multi that gives its other keys back while one is busy. It does what _rules/multi_wait.py decides."""

import math
import random
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial

from .._errors import AbortedError, LockHeldError, LockLostError, PawlError
from .._hold.lease import Lease, report_grant
from .._observe.events import AcquireEvents
from .._requests.turns import Turn, at_once
from .._rules.multi_wait import BRIEF, Round, Visit, next_step, patience
from .._runtime import clock, ctrl_c, fanout, native
from .._values import Holder, holds_a_share
from .order import Order


class Rounds:
    """One call of a waiting multi with several keys. wait is the shortest wait limit of any lock.

    A round tries all keys at once. If one is busy, the multi gives the others back, and pauses or queues for
    that key. A lease is hidden from the observer until take returns it, because it may be given back.
    """

    events: AcquireEvents | None = None  # It reports its waits itself.

    def __init__(self, orders: list[Order], wait: float) -> None:
        self.wait = wait
        self.abort = orders[0].abort
        self._orders = orders
        self._keys = [order.spec.key for order in orders]
        self._session = orders[0].spec.session
        self._keeper = self._session.keeper()
        self._patient_until = clock.now() + patience(wait)
        self._must_queue = self._session.server.traits.must_queue
        self._visit = Visit([order.spec.key for order in orders if order.spec.shares == 1])

        self._held: dict[int, Lease] = {}  # by the lock's index. The observer does not know these leases.
        self._unreported: dict[int, AcquireEvents | None] = {}  # the events of the claims that got them
        self._reported_waits: dict[int, AcquireEvents] = {}  # The observer has seen them begin, but not end.
        self._has_failed = False

    @contextmanager
    def queued(self, start: Callable[[], None], cancelled: Callable[[], bool]) -> Iterator[None]:
        """Call start when a task may use a thread. Only a limited number with the same first key may."""
        turn = Turn((self._session.server.store, "multi", self._keys[0]), at_once())
        turn.on_admission(start, cancelled)
        self.abort.on_set(start)
        self._keeper.waits.add(self)
        try:
            if turn.wait(0) or self._keeper.closed:
                start()
            yield
        finally:
            if self._keeper is self._session.keeper():  # In a forked child, the queue belongs to the parent.
                turn.leave()
            self._keeper.waits.discard(self)

    def leave_if_closed(self) -> PawlError | None:
        return self._closed_error() if self._keeper.closed else None

    def withdraw(self) -> None:
        """Do nothing, because Client.close finds the claims and the leases itself."""

    @contextmanager
    def visit(self) -> Iterator[Callable[[], None]]:
        """Pass the lobby. After success, the caller must call the result when its first lease has ended."""
        leave = partial(self._keeper.leave_lobby, self._visit)
        self._keeper.waits.add(self)
        try:
            self._await_admission()
            yield leave
        except BaseException as error:
            self._has_failed = True
            leave()
            self.give_back(0)
            for events in self._reported_waits.values():
                events.__exit__(type(error), error, None)
            raise
        finally:
            self._keeper.waits.discard(self)

    def _await_admission(self) -> None:
        visit = self._visit
        lobby = self._keeper.lobby
        with self._keeper.lobby_mutex:
            lobby.enter(visit)
            if self._must_queue:
                lobby.admit(visit)
            blocker = None if visit.admitted else lobby.blocker(visit)
        if blocker is None:
            return

        self._report_wait(self._keys.index(blocker))
        woken = native.callers_event()
        home = native.thread_of_greenlets()

        def wake() -> None:
            if native.thread_of_greenlets() == home:  # Another thread can't wake a greenlet.
                woken.set()

        visit.wake = wake
        self.abort.on_set(woken.set)
        while not visit.admitted:
            self._raise_if_stopped()
            ctrl_c.wait(woken.wait, max(min(BRIEF, self._patient_until - clock.now()), 0))
            with self._keeper.lobby_mutex:
                if clock.now() >= self._patient_until:
                    lobby.admit(visit)
                else:
                    lobby.tolerate(visit)

    def take(self, i: int) -> Lease:
        """Return the lease on lock i. The rounds precede the first lock, also if the multi starts over."""
        if i == 0:
            self._run_rounds()

        if i not in self._held:
            order = self._orders[i]
            with order.explaining():
                return order.claim(self._reported_waits.pop(i, None) or order.events()).acquire(urgent=i > 0)

        if events := self._reported_waits.pop(i, self._unreported[i]):
            with events:
                report_grant(self._held[i], events)
        return self._held.pop(i)

    def _run_rounds(self) -> None:
        """End with all leases in _held, or with the first few if the multi must take the rest in order."""
        last = Round(len(self._keys), rival=self._visit.rival, must_queue=self._must_queue)
        while True:
            self._try_all(last)
            missing = next((i for i in range(last.keys) if i not in self._held), None)
            if missing is None:
                return

            action, limit = next_step(last)
            self.give_back(missing)
            if action == "insist":
                return

            self._report_wait(missing)
            last.after_turn = action == "queue"
            if action == "pause":
                self.give_back(0)
                self.abort.wait(random.uniform(0, limit))
                self._raise_if_stopped()
            else:
                began = clock.now()
                with self._narrowed(missing):
                    self._queue(missing, limit)
                last.last_turn = clock.now() - began
                last.turns += 1

    def _try_all(self, last: Round) -> None:
        """Try the locks that are not held yet, and record the outcome in last."""
        blockers: list[Holder | None] = []

        def probe(i: int) -> None:
            if last.failed:  # In an outage, each further try would take a whole timeout.
                return
            try:
                self._acquire_hidden(i, limit=0, retries=False)
            except LockHeldError as held:
                blockers.append(held.holder)
            except PawlError:
                last.failed = True

        began = clock.now()
        fanout.for_each(probe, (i for i in range(last.keys) if i not in self._held))
        last.number += 1
        last.busy = len(blockers)
        last.shared = any(holder and holds_a_share(holder) for holder in blockers)
        last.took = clock.now() - began
        last.patience_left = self._patient_until - clock.now()

    @contextmanager
    def _narrowed(self, i: int) -> Iterator[None]:
        """Count in the lobby only on lock i. After an exception, the visit ends anyway."""
        with self._keeper.lobby_mutex:
            self._keeper.lobby.narrow(self._visit, self._keys[i])
        yield
        with self._keeper.lobby_mutex:
            self._keeper.lobby.widen(self._visit)

    def _queue(self, i: int, keep_for: float) -> None:
        """Wait for lock i, and keep the earlier locks for at most keep_for."""
        with self._orders[i].explaining():
            if keep_for and self._held:
                # A shorter wait needs no timer thread. If it expires, the multi queues again at the back.
                with suppress(LockHeldError):
                    return self._acquire_hidden(i, limit=keep_for, outage_wait=self.wait)
            self.give_back(0)
            return self._acquire_hidden(i)

    def _acquire_hidden(
        self, i: int, limit: float = math.inf, outage_wait: float = 0, retries: bool = True
    ) -> None:
        self._unreported[i] = self._orders[i].events()
        claim = self._orders[i].claim(None, limit=limit, outage_wait=outage_wait, retries=retries)
        self._held[i] = claim.acquire(urgent=bool(self._held))
        if self._has_failed:  # An exception such as KeyboardInterrupt has left this helper thread behind.
            self.give_back(0)

    def give_back(self, first: int) -> None:
        """Release the hidden leases from index first on."""

        def release(i: int) -> None:
            if lease := self._held.get(i):
                with suppress(LockLostError):
                    lease.release()
                self._held.pop(i, None)

        fanout.for_each(release, [i for i in list(self._held) if i >= first])

    def _report_wait(self, i: int) -> None:
        """Let the observer see one wait for each key that has kept the multi waiting."""
        if i in self._reported_waits:
            return
        if events := self._orders[i].events():
            self._reported_waits[i] = events.__enter__()

    def _raise_if_stopped(self) -> None:
        if self._keeper.closed:
            raise self._closed_error()
        if self.abort.is_set():
            raise AbortedError

    def _closed_error(self) -> PawlError:
        return PawlError(f"acquire {self._keys[0]!r}: the client is closed")
