"""Local queues that limit this process's concurrent requests, because each request uses a socket.

A queue only delays requests. The store alone decides who holds a lock.

The queues have these effects, also in the Node package:

- A try skips the queue of a key's waiters, and a waiter that times out in that queue makes one try.
- Timed waiters first wait briefly for a hand-over. After that, they are served in any order. On
  a saturated key, untimed waiters can wait ten times longer.
- In a burst, a call can return after its wait limit, because its last try needs a turn.
- All keys share the cap on tries. If one shard of a Redis Cluster is frozen, many tries that hang
  on it delay tries on the other shards, even if you pass a Redis client.
- On Redis, a waiter has one second to respond when Redis wakes it. If its process stalls for
  longer, it rejoins the queue at the back, and so may the other waiters of that process. The
  waiters of a paused process can block the key for longer than a TTL.
"""

from __future__ import annotations

import os
import sys
import threading
from collections import OrderedDict
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from .._errors import PawlError, UnavailableError, nothing_done
from .._runtime import ctrl_c, native

if sys.platform != "win32":
    import resource
if TYPE_CHECKING:
    from typing_extensions import Self

# Each value is a mutex and the queues that it guards, by name. Each process has its own, because a forked
# child does not inherit the waiters. With greenlets, so does each native thread, because no other thread can
# wake its greenlets.
_queues: dict[object, tuple[Any, dict[object, _Queue]]] = {}


def at_once() -> int:
    """Return how many requests of one kind may be in flight: 1/16 of the open file limit, at most 256."""
    if sys.platform == "win32":
        files = 256
    else:
        files = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    return (files // 16 or 1) if 0 <= files < 4096 else 256


def long_waits(requests_at_once: int) -> int:
    """Return how many long polls may wait in the server concurrently."""
    return 4 * requests_at_once


class Abort:
    """A flag that interrupts an acquire's current request, retry pause or wait in a local queue."""

    error: PawlError | None = None  # what the caller gets instead of a cancellation: see fail
    _interrupt: Callable[[], None] | None = None
    _happened = False

    def on_set(self, interrupt: Callable[[], None] | None) -> None:
        """Name what ends the current step. Check is_set afterwards, because the flag may be set already."""
        self._interrupt = interrupt

    def set(self) -> None:
        self._happened = True
        if interrupt := self._interrupt:
            interrupt()

    def fail(self, error: PawlError) -> None:
        """Set the flag, and make the acquire raise error."""
        self.error = error
        self.set()

    def is_set(self) -> bool:
        return self._happened

    def wait(self, timeout: float) -> None:
        event = native.callers_event()
        self._interrupt = event.set
        if not self._happened:
            event.wait(timeout)


class _Queue:
    """The turns that have one name. Only they use it, under their mutex."""

    def __init__(self) -> None:
        self.going: dict[Turn, int] = {}  # the admitted turns, with their weights
        self.urgent: OrderedDict[Turn, None] = OrderedDict()
        self.waiting: OrderedDict[Turn, None] = OrderedDict()
        self.answers = 0  # how many turns have ended without a failure

    def head(self) -> Turn | None:
        """Return the first waiting turn, after dropping those at the front that are cancelled."""
        while waiters := self.urgent or self.waiting:
            head = next(iter(waiters))
            if not head.is_cancelled():
                return head
            del waiters[head]
        return None

    def admit_waiters(self, failure: UnavailableError | None, to_wake: list[Turn]) -> None:
        """Admit the turns that now fit, in order. Each is first added to to_wake, so no signal loses one."""
        while (head := self.head()) and head.fits(self):
            to_wake.append(head)
            head.admit(self, failure)


class Turn:
    """A place in the named queue, which works like a weighted FIFO semaphore.

    The turn "comes" when the admitted turns leave enough capacity for its weight. An urgent turn goes ahead
    of all waiting turns that are not urgent. Exiting a with block leaves the queue. The queues of one group
    share a mutex, so a turn can inspect the other queues.
    """

    def __init__(
        self, name: object, capacity: int, weight: int = 1, urgent: bool = False, group: object = None
    ) -> None:
        self.came = False
        self.failure_ahead = ""  # the previous turn's error, as text: an exception would keep frames alive
        self._wake: Callable[[], None] | None = None
        self._cancelled: Callable[[], bool] | None = None

        self._name = name
        self._weight = weight
        self._room = capacity - weight  # the most that the other admitted turns may weigh
        self._urgent = urgent
        self._queue: _Queue | None = None  # None until this turn has joined it

        home = os.getpid(), native.thread_of_greenlets(), group
        if home not in _queues:
            _queues.setdefault(home, (native.original("RLock")(), {}))  # Another thread may be first.
        self._mutex, self._queues = _queues[home]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        self.leave(error if isinstance(error, UnavailableError) else None)

    def on_admission(self, wake: Callable[[], None], cancelled: Callable[[], bool]) -> None:
        """Let a task wait without a thread. The thread that admits this turn calls wake.

        cancelled reports a cancellation before the task sees it, so that the queue can skip this turn.
        """
        self._wake = wake
        self._cancelled = cancelled

    def wait_for_answers(self, what: str, timeout: float, abort: Abort | None = None) -> None:
        """Wait for the turn. Raise UnavailableError if no request ahead gets a response for `timeout`."""
        queue = self._join()
        while not self.came:
            answers = queue.answers
            if not self.wait(timeout, abort) and queue.answers == answers:
                raise nothing_done(
                    f"{what}: the requests ahead of it in this process got no response. "
                    "Check the server, and check the store with pawl doctor"
                )

    def wait(self, timeout: float, abort: Abort | None = None) -> bool:
        """Wait for the turn, and report whether it came. After a timeout or an abort, it stays queued."""
        self._join()
        if not self.came and timeout > 0:
            event = native.callers_event()
            self._wake = event.set
            if abort:
                abort.on_set(event.set)
            if not (self.came or (abort and abort.is_set())):  # Either may have happened during the setup.
                ctrl_c.wait(event.wait, timeout if timeout < threading.TIMEOUT_MAX else None)
        return self.came

    def leave(self, failure: UnavailableError | None = None) -> None:
        """Leave the queue, and wake the turns that now fit. Calling it twice is safe."""
        to_wake: list[Turn] = []
        try:
            self._leave(failure, to_wake)
        except BaseException:  # A signal handler has raised, and nobody else would wake the next turns.
            self._leave(failure, to_wake)
            raise

    def _leave(self, failure: UnavailableError | None, to_wake: list[Turn]) -> None:
        if self._queue is None:
            return

        with self._mutex:
            queue = self._queue  # Read it under the mutex, because a KeyTurn can move to another.
            self._wake = self._cancelled = None
            was_admitted = queue.going.pop(self, 0)
            if not was_admitted:
                (queue.urgent if self._urgent else queue.waiting).pop(self, None)
            elif failure is None:
                queue.answers += 1

            if queue.urgent or queue.waiting:
                queue.admit_waiters(failure, to_wake)
            if not queue.going and self._queues.get(self._name) is queue:
                del self._queues[self._name]

        for turn in to_wake:
            if turn.came:
                turn.wake()

    # The other turns of the queue call these four.

    def is_cancelled(self) -> bool:
        return bool(self._cancelled and self._cancelled())

    def fits(self, queue: _Queue) -> bool:
        return sum(queue.going.values()) <= self._room

    def admit(self, queue: _Queue, failure_ahead: UnavailableError | None) -> None:
        self.failure_ahead = str(failure_ahead or "")

        # A signal handler can't run between these lines, because they call no function.
        del (queue.urgent if self._urgent else queue.waiting)[self]
        queue.going[self] = self._weight
        self.came = True

    def wake(self) -> None:
        if wake := self._wake:
            wake()

    def _join(self) -> _Queue:
        return self._queue or self._join_named_queue()

    def _join_named_queue(self) -> _Queue:
        with self._mutex:
            queue = self._queue = self._queues[self._name] = self._queues.get(self._name) or _Queue()
            if queue.urgent or queue.waiting or not self.fits(queue):
                (queue.urgent if self._urgent else queue.waiting)[self] = None
            else:
                queue.going[self] = self._weight
                self.came = True
        return queue


class KeyTurn(Turn):
    """A place among this process's waiters for one key. shares is how many can hold the lock concurrently.

    Only that many waiters send requests concurrently, because two requests could overtake each other and
    break the FIFO order. Waiters with a time limit accept that risk: sent one after another, they would join
    the store's queue too late. They have a separate queue, or they would time out behind the other waiters.

    An admitted turn can bequeath its grant to the first waiter, if both have the same kin. A turn whose kin
    is None takes no part in that. A timed turn with a kin begins in a third queue, whose hopeful waiters ask
    one at a time, and stays there until stop_hoping.
    """

    def __init__(
        self, store: object, key: str, capacity: int, shares: int, timed: bool, kin: object = None
    ) -> None:
        kind = "untimed" if not timed else "hopeful" if kin else "timed"
        weight = 1 if kind == "timed" else max(capacity // shares, 1)
        super().__init__((store, "key", kind, key), capacity, weight, group="keys")
        self._timed_name = store, "key", "timed", key
        self._capacity = capacity
        self._shares = shares
        self._timed = kind == "timed"
        self._long_waits = long_waits(capacity)

        self.kin = kin
        self.inherited: Any = None  # the grant that was bequeathed to this turn
        self.heirs = 0  # how many turns this one has bequeathed its grant to
        self._sleeping_heir: KeyTurn | None = None

    def callers(self) -> int:
        """Return how many turns the queue has, including this one."""
        queue = self._join()
        return len(queue.going) + len(queue.waiting)

    def stop_hoping(self) -> None:
        """Move to the queue of the timed waiters, if this turn is still waiting."""
        with self._mutex:
            if not self._queue or self not in self._queue.waiting:
                return

            del self._queue.waiting[self]
            self.kin = None
            self._name = self._timed_name
            self._timed = True
            self._weight = 1
            self._room = self._capacity - 1
            self._join_named_queue()

        if self.came:
            self.wake()

    def bequeath(self, grant: object) -> bool:
        """Give grant to the first waiter, and report whether it could take it. Then call wake_heir."""
        with self._mutex:
            queue = self._join()
            if self not in queue.going:  # The next waiter may be asking the store already.
                return False
            heir = queue.head()
            if not isinstance(heir, KeyTurn) or heir.kin != self.kin:
                return False

            # A signal handler can't run between these lines, because they call no function.
            del queue.waiting[heir]
            heir.inherited = grant
            self._sleeping_heir = heir
            self.heirs += 1
            return True

    def wake_heir(self) -> None:
        if not (heir := self._sleeping_heir):
            return

        heir.came = True
        heir.wake()
        with self._mutex:
            if self._sleeping_heir is heir:  # Otherwise it has run, and has an heir itself.
                self._sleeping_heir = None

    def refuse_inheritance(self) -> None:
        """After this call, inherited does not change."""
        with self._mutex:
            self.kin = None

    def fits(self, queue: _Queue) -> bool:
        if not super().fits(queue):
            return False
        asking = len(queue.going) + 1
        return not self._timed or asking <= self._shares or self._is_fair_share(queue, asking)

    def _is_fair_share(self, own: _Queue, asking: int) -> bool:
        """Report whether the limit on long polls would hold if every key admitted up to `asking` waiters.

        A waiter that gets no long poll is absent from the server most of the time. When it is first in the
        store's queue, the key stays idle. With many contended keys, more requests would thus serve fewer
        waiters.
        """
        if len(self._queues) > self._long_waits:
            return False
        others = [
            len(queue.going) + len(queue.waiting) for queue in list(self._queues.values()) if queue is not own
        ]
        return asking + sum(min(waiters, asking) for waiters in others) <= self._long_waits
