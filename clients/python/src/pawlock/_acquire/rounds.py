"""A multi that gives its other keys back while one is busy. It does what _rules/multi_wait.py decides."""

import math
import random
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from .._aio import tasks
from .._errors import AbortedError, LockHeldError, LockLostError, PawlError
from .._hold.lease import Lease, report_grant
from .._hold.multi_lease import MultiLease
from .._observe.events import AcquireEvents
from .._requests.turns import at_once
from .._rules.multi_wait import Round, next_step, patience, pause_time
from .._runtime import clock, fanout
from .._values import Holder, holds_a_share
from .lobby import LobbyVisit
from .order import Order
from .thread_turn import ThreadTurn


class Rounds:
    """One call of a waiting multi with several keys. limit is the shortest wait limit of any lock.

    A round tries all keys at once. If one is busy, the multi gives the others back, and pauses or queues for
    that key. A lease is hidden from the observer until take returns it, because it may be given back.
    """

    events: AcquireEvents | None = None  # It reports its waits itself.

    def __init__(self, orders: list[Order], limit: float) -> None:
        self.abort = orders[0].abort
        self._orders = orders
        self._keys = [order.spec.key for order in orders]
        self._session = orders[0].spec.session
        self._keeper = self._session.keeper()
        self._must_queue = self._session.server.traits.must_queue

        began = clock.now()
        self._limit = limit
        self._ends_at = began + limit
        self._patient_until = began + patience(limit)
        self._pauses_until: float | None = None  # set by the first round, because the lobby does not count

        exclusive_keys = [order.spec.key for order in orders if order.spec.size.is_exclusive]
        self._visit = LobbyVisit(self._keeper, exclusive_keys, self._patient_until)
        self._thread_turn: ThreadTurn | None = None  # Only a task has one, once it has passed the lobby.

        self._held: dict[int, Lease] = {}  # by the lock's index. The observer does not know these leases.
        self._unreported: dict[int, AcquireEvents | None] = {}  # the events of the claims that got them
        self._reported_waits: dict[int, AcquireEvents] = {}  # The observer has seen them begin, but not end.
        self._has_failed = False

    # Waiting in a task

    async def acquire_async(self, acquire: Callable[[], MultiLease]) -> MultiLease:
        """Pass the lobby in this task, and only then call acquire in a thread."""
        self._keeper.waits.add(self)
        try:
            if self._enter_lobby():
                await self._visit.wait_async(self.abort)
            self._raise_if_stopped()
            return await tasks.acquire(self, acquire)
        except BaseException as error:  # If acquire has started, it gives the keys back itself.
            self._visit.leave()
            self._end_reported_waits(error)
            raise
        finally:
            self._keeper.waits.discard(self)

    @property
    def wait(self) -> float:
        """What is left of the limit."""
        return max(self._ends_at - clock.now(), 0)

    @contextmanager
    def queued(self, start: Callable[[], None], cancelled: Callable[[], bool]) -> Iterator[None]:
        """Call start when a task that has passed the lobby may use a thread."""
        shared_keys = [order.spec.key for order in self._orders if not order.spec.size.is_exclusive]
        keys = frozenset(self._visit.wanted_keys() + shared_keys)
        turn = self._thread_turn = ThreadTurn(self._session.server.store, keys, self._keys[0], at_once())

        self.abort.on_set(start)  # before a thread can start, which names its own interrupts
        try:
            if not turn.has_come():
                self._visit.narrow(None)  # It sends nothing yet, so no other multi needs to wait for it.
                turn.on_admission(start, cancelled)
            if turn.has_come() or self.abort.is_set():  # Either may have happened during the setup.
                start()
            yield
        finally:
            if self._keeper is self._session.keeper():  # In a forked child, the queue belongs to the parent.
                turn.leave()

    def leave_if_closed(self) -> PawlError | None:
        return self._closed_error() if self._keeper.closed else None

    def withdraw(self) -> None:
        """Do nothing, because Client.close finds the claims and the leases itself."""

    # Acquiring in a thread

    @contextmanager
    def visit(self) -> Iterator[Callable[[list[Lease]], None]]:
        """Pass the lobby, unless a task has. After success, the caller must pass its leases to the result."""
        self._keeper.waits.add(self)
        try:
            if self._thread_turn:
                self._visit.widen()  # See queued.
            elif self._enter_lobby():
                self._visit.wait(self.abort)
                self._raise_if_stopped()
            yield self._visit.leave_after
        except BaseException as error:
            self._has_failed = True
            self._visit.leave()
            self.give_back(0)
            self._end_reported_waits(error)
            raise
        finally:
            self._keeper.waits.discard(self)

    def _enter_lobby(self) -> bool:
        """Report whether the multi must wait there."""
        blocker = self._visit.enter(self._must_queue)
        if blocker is None:
            return False

        self._report_wait(self._keys.index(blocker))
        self._raise_if_stopped()  # An earlier close has not set the abort.
        return True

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
        if self._pauses_until is None:
            self._pauses_until = clock.now() + pause_time(self._limit)

        last = Round(len(self._keys), rival=self._visit.has_rival, must_queue=self._must_queue)
        while True:
            self._try_all(last)
            missing = next((i for i in range(last.keys) if i not in self._held), None)
            if missing is None:
                return

            if self._thread_turn:
                self._thread_turn.note_busy(self._keys[missing])

            last.pauses_left = self._pauses_until - clock.now()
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
                self._visit.narrow(self._keys[missing])
                self._queue(missing, limit)
                self._visit.widen()  # After an exception, the visit ends anyway.
                last.last_turn = clock.now() - began
                last.turns += 1

    def _try_all(self, last: Round) -> None:
        """Try the locks that are not held yet, and record the outcome in last."""
        blockers: list[Holder | None] = []

        def probe(i: int) -> None:
            if last.failed:  # In an outage, each further try would take a whole timeout.
                return
            # While all keys are free, the multi has not waited, so even a short limit lets it finish.
            if blockers and clock.now() >= self._ends_at:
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

    def _queue(self, i: int, keep_for: float) -> None:
        """Wait for lock i, and keep the earlier locks for at most keep_for."""
        with self._orders[i].explaining():
            if keep_for and self._held:
                # A shorter wait needs no timer thread. If it expires, the multi queues again at the back.
                with suppress(LockHeldError):
                    return self._acquire_hidden(i, limit=keep_for, outage_wait=self._limit)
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

    def _end_reported_waits(self, error: BaseException) -> None:
        for events in list(self._reported_waits.values()):
            events.__exit__(type(error), error, None)

    def _raise_if_stopped(self) -> None:
        if self._keeper.closed:
            raise self._closed_error()
        if self.abort.is_set():
            raise AbortedError

    def _closed_error(self) -> PawlError:
        return PawlError(f"acquire {self._keys[0]!r}: the client is closed")
