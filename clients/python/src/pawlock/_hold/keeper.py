"""Tracks a client's waiters and leases in one process, and ends them in a safe order on close."""

import math
import os
import socket
import threading
import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Protocol

from .._callers import exits, nesting
from .._requests.turns import Abort
from .._rules.multi_wait import Lobby, Visit
from .._runtime import clock, fanout, native
from .._runtime.timers import ParallelTimers, Timers
from .._runtime.warnings import Warnings
from .holding import ClientHoldings
from .renewal_limit import RenewalLimit

CLOSE_FOR = 5.0
STALLED_AFTER = 2.0  # After CLOSE_FOR, close continues until no release has succeeded for this long.
BLOCK_POLL = 0.005  # close polls for the end of the blocks, because a native thread can't wake a greenlet.
WITHDRAW_FIRST_FOR = 1.0  # Slow withdrawals must leave time for the releases.


class Waiting(Protocol):
    """An acquire that has not finished."""

    abort: Abort

    def withdraw(self) -> None: ...


class Renewable(Protocol):
    """A lease, as close sees it."""

    key: str

    def renew(self) -> None: ...
    def _tell_to_stop(self) -> None: ...
    def _stop_for_close(self) -> bool: ...
    def _release_for_close(self) -> None: ...


@dataclass
class Runner:
    """What runs a with block, or calls close."""

    thread: int
    owner: object  # the task, or else the thread
    is_closing: bool = False  # whether this block can't go on until a call of close returns
    close_gives_up_at: float = -math.inf  # until when that call would have waited for this block

    @staticmethod
    def current() -> "Runner":
        return Runner(threading.get_ident(), nesting.owner())

    def note_own_close(self, gives_up_at: float) -> None:
        """Record that this block stands still until a call of close returns."""
        self.is_closing = True
        self.close_gives_up_at = gives_up_at

    def stops_by_blocking(self, block: "Runner") -> bool:
        """Report whether block stands still while this caller blocks its thread."""
        return block.thread == self.thread

    def stops_by_awaiting(self, block: "Runner") -> bool:
        """Report whether block is in this caller's task, or around its event loop."""
        return block.owner in (self.owner, self.thread)


class Keeper:
    """A client's waiters, leases and timers.

    Deadlines have their own timers, so that a burst of renewals can't delay the detection of a loss.
    """

    def __init__(self, label: str | None) -> None:
        self.pid = os.getpid()
        self.label = label or f"{socket.gethostname()}:{self.pid}"
        self.closed = False
        self._disconnect: Callable[[], None] | None = None  # set once only blocks need the connection

        # A lock moves through these sets in this order, and joins the next before it leaves the previous one.
        # close reads them in the same order, so it misses none.
        self.waits: set[Waiting] = set()
        self.leases: set[Renewable] = set()
        self.releasing: set[Renewable] = set()
        self.blocks: dict[Renewable, Runner] = {}  # the leases that a with block has yet to release
        self.skipped_exits: deque[exits.Watch] = deque()

        # These must not refer to self, or only the garbage collector could free a client's leases.
        waits, leases = self.waits, self.leases
        self.warnings = Warnings(lambda: waits or leases)
        self.deadlines = Timers(partial(_recover, self.skipped_exits, self.warnings))
        self.renewals = ParallelTimers()
        self.renewal_limit = RenewalLimit()
        self.streaks = Timers()  # They start waiters, which must delay neither a renewal nor a loss.
        self.holdings = ClientHoldings(self.deadlines, self.renewals)

        self.lobby = Lobby()  # guarded by lobby_mutex, which may be taken under a lease's mutex
        self.lobby_mutex = native.original("RLock")()

        self._successors: dict[int, Keeper] = {}  # by process ID

    def successor(self, label: str | None) -> "Keeper":
        """Return the keeper of this forked process. Threads that ask concurrently get the same one."""
        return self._successors.setdefault(os.getpid(), Keeper(label))

    def leave_lobby(self, visit: Visit, keys: list[str]) -> None:
        if os.getpid() != self.pid:  # One of the parent's threads may have held the mutex at the fork.
            return

        # A signal handler may have interrupted the mutex's holder, and be waiting for the caller's lease.
        # A handler may also raise as soon as acquire returns, so that call is inside the try.
        try:
            if self.lobby_mutex.acquire(timeout=CLOSE_FOR):
                self.lobby.leave(visit, keys)
        finally:
            try:  # noqa: SIM105 - a handler could interrupt a call of suppress
                self.lobby_mutex.release()
            except RuntimeError:  # This thread has not got it.
                pass

    def end_block(self, lease: Renewable) -> None:
        """Record that lease needs the connection no longer. The last block of a closed client disconnects."""
        if self.blocks.pop(lease, None):
            self._disconnect_if_unused()

    def is_overtaken_by_close(self, lease: Renewable) -> bool:
        """Report whether close would still be waiting for lease's block, if it were able to wait for it."""
        block = self.blocks.get(lease)
        return block is not None and clock.now() < block.close_gives_up_at

    def close(self, disconnect: Callable[[], None], stops: Callable[[Runner], bool]) -> None:
        """Withdraw the waiters, stop the blocks, release the other leases, and then disconnect.

        stops reports whether a block can't run until this call returns.

        Waiters go first because a release wakes a waiter, which could be granted after its own withdrawal.
        """
        self.closed = True
        waits = self.waits.copy()
        for wait in waits:
            wait.abort.set()
        # Aborting many waiters takes time, and so can a withdrawal that queues behind their requests. Neither
        # may use up the time for the releases.
        began = clock.now()
        while waits and clock.now() < began + WITHDRAW_FIRST_FOR:
            waits.pop().withdraw()
        give_up = max(began, clock.now() - WITHDRAW_FIRST_FOR) + CLOSE_FOR

        for lease in self.blocks.copy():
            lease._tell_to_stop()

        self._release_leases(disconnect, give_up)
        for wait in waits:
            if clock.now() >= give_up:
                disconnect()
            wait.withdraw()

        self._disconnect = disconnect
        self._wait_for_blocks(stops, give_up)
        self._disconnect_if_unused()

    def _release_leases(self, disconnect: Callable[[], None], give_up: float) -> None:
        """Release the leases that no block will release. Continue after give_up while releases succeed."""

        def release(lease: Renewable) -> None:
            nonlocal give_up
            if clock.now() >= give_up:
                disconnect()  # The remaining requests fail immediately, and their claims expire by TTL.
            lease._release_for_close()
            if lease not in self.releasing:
                give_up = max(give_up, clock.now() + STALLED_AFTER)

        # A signal handler may have interrupted this thread while it holds a mutex. So take the leases'
        # mutexes only here, and limit the wait for the other threads.
        leases = [*self.leases.copy(), *self.releasing.copy()]
        stopped = [lease for lease in leases if lease._stop_for_close()]
        fanout.for_each(release, stopped, patience=CLOSE_FOR)

    def _wait_for_blocks(self, stops: Callable[[Runner], bool], give_up: float) -> None:
        blocks = self.blocks.copy()
        own = [block for block in blocks.values() if stops(block)]
        for block in own:
            block.note_own_close(give_up)

        for lease, block in blocks.items():
            while lease in self.blocks and clock.now() < give_up:
                if own and block.is_closing:  # Two blocks that both call close would wait for each other.
                    break
                time.sleep(BLOCK_POLL)

    def _disconnect_if_unused(self) -> None:
        if self._disconnect and not self.blocks:
            self._disconnect()


def _recover(skipped_exits: deque[exits.Watch], warnings: Warnings) -> None:
    """Release the locks of the with statements that have ended without __exit__, in other threads."""
    while skipped_exits:
        warnings.add(skipped_exits.popleft().recover)
