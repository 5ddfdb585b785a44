"""A granted lock: its deadline, its renewals and its release."""

import logging
import os
import random
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from types import TracebackType
from typing import TYPE_CHECKING, Any

from . import _clock, _native, _tasks
from ._errors import LockLostError, PawlError, UnavailableError
from ._server import GoneError, Server
from ._timers import Keeper
from ._values import Notice, notice_of

if TYPE_CHECKING:
    from typing_extensions import Self

RELEASE_FOR = 15.0
RELEASE_TIMEOUT = 5.0


def usable(left_ms: int) -> float:
    """Return the seconds until a loss is told. The rest of left_ms is for the work to stop."""
    return (left_ms - min(left_ms / 10, 1000)) / 1000


class Lease:
    """A held lock, which a thread renews until it is released or lost. Only a Lock makes one.

    `with lease` and `async with lease` release it at their end, as the block of a Lock does.
    """

    key: str
    token: int
    """The fencing token. Send it with each write."""
    lost: threading.Event
    """Is set when the lock is lost. A release does not set it."""
    noticed: threading.Event
    """Is set when a renewal brings a request to release. The lease goes on: you decide when to release."""
    notice: Notice | None
    """The last request to release: who asks, and why."""

    def __init__(
        self, server: Server, keeper: Keeper, key: str, grant: dict[str, Any], since: float, max_hold: float
    ) -> None:
        self.key, self.token, self.lost = key, grant["token"], _Lost(self._loss)
        self.noticed, self.notice = _native.Event(), None
        self._server, self._handle, self._keeper = server, grant["handle"], keeper
        self._span = usable(grant["left_ms"])
        self._max_hold, self._limit = max_hold, since + max_hold
        self._retry = False
        self._blocks: list[_tasks.Block] = []
        self._mutex = _native.original("RLock")()  # guards the fields below; is taken before that of a timer
        self._end = since + self._span
        self._trouble = ""  # of the last renewal
        self._why_lost = ""
        self._released = False
        self._on_loss: Callable[[], None] = lambda: None
        with self._mutex:
            self._schedule(since + self._span / 3 * random.uniform(0.8, 1))
            keeper.on_close.add(self._close)

    def check(self) -> None:
        """Raise LockLostError unless the lock is held now. It reads the clock, and sends no request."""
        if why := self._loss():
            raise LockLostError(why)
        if self._released:
            raise LockLostError(f"lock {self.key!r} was released: acquire it again")

    def allow_retry(self) -> None:
        """Let this run of a once not count: the release frees the key for another try in the same period."""
        self._retry = True

    def release(self) -> None:
        """Release the lock, and raise LockLostError if it was lost before. It may be called twice.

        If no server answers, it logs a warning, and the lock ends with its TTL.
        """
        if self._stop():
            body = {"handle": self._handle, "retry": self._retry}
            if self._why_lost:
                with suppress(PawlError):  # A late renewal may have kept the claim.
                    self._server.send("release", self.key, body, 1)
            else:
                self._send_release(body)
        if why := self._loss():
            raise LockLostError(why)

    async def release_async(self) -> None:
        """Do what release does, without blocking the event loop."""
        await _tasks.release(self, hurry=False)
        if why := self._loss():
            raise LockLostError(why)

    def __enter__(self) -> "Self":
        if self._loss():
            self.release()
        self.check()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        try:
            self.release()
        except LockLostError:
            if error is None or isinstance(error, Exception):  # SystemExit and KeyboardInterrupt pass
                raise

    async def __aenter__(self) -> "Self":
        block = _tasks.Block(sys._getframe(1))
        await block.enter(self, unused=False)
        self._blocks.append(block)
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self._blocks.pop().leave(error)

    if not TYPE_CHECKING:  # A type checker should find this mistake too.

        def __await__(self) -> None:
            """Nobody else has this lease, so it would be renewed for ever."""
            self.allow_retry()
            with suppress(LockLostError):
                self.release()
            raise TypeError(
                f"acquire() blocks, so {self.key!r} was released: write await lock.acquire_async()"
            )

    def _close(self) -> None:
        with self._mutex:
            if not self._released:
                self._lose(f"lock {self.key!r} is lost, because its client was closed", warn=False)
        with suppress(LockLostError):
            self.release()

    def _stop(self) -> bool:
        """End the renewals, and report whether the caller has to send the release."""
        if os.getpid() != self._keeper.pid:
            return False
        with self._mutex:
            self._loss()
            first, self._released = not self._released, True
            self._unschedule()
            return first

    def _send_release(self, body: dict[str, object]) -> None:
        give_up = min(self._end, _clock.now() + RELEASE_FOR)
        may_have_arrived = False
        while True:
            try:
                self._server.send("release", self.key, body, min(max(self._span / 3, 1), RELEASE_TIMEOUT))
            except GoneError as error:
                # The work ended in time. An earlier try, or the TTL since then, may have ended the claim.
                if error.forced or (not (may_have_arrived or error.repeated) and _clock.now() < self._end):
                    self._lose(str(error), warn=False)
            except PawlError as error:
                if isinstance(error, UnavailableError) and _clock.now() < give_up:
                    may_have_arrived |= error._may_have_arrived
                    time.sleep(random.uniform(0.1, 0.5))
                    continue
                logging.getLogger("pawlock").warning("%s. The lock ends with its TTL", error)
            return

    def _schedule(self, renewal: float) -> None:
        self._due = renewal
        if not self._why_lost and not self._released:
            self._keeper.deadlines.set(self._loss, min(self._end, self._limit))
            self._keeper.renewals.set(self._start_renewal, renewal)

    def _unschedule(self) -> None:
        self._keeper.on_close.discard(self._close)
        self._keeper.deadlines.remove(self._loss)
        self._keeper.renewals.remove(self._start_renewal)

    def _start_renewal(self) -> None:
        """Each renewal has its own thread, so one that hangs does not delay the next try."""
        with self._mutex:
            if self._loss() or self._released:
                return
            self._schedule(_clock.now() + self._span / 6)
        try:
            _native.start_thread(self._renew, "pawl renewal")
        except RuntimeError as error:
            with self._mutex:
                self._trouble = str(error)

    def _renew(self) -> None:
        sent = _clock.now()
        try:
            answer = self._server.send("renew", self.key, {"handle": self._handle}, min(self._span, 60))
        except PawlError as error:
            with self._mutex:
                if isinstance(error, GoneError) and not self._released:
                    self._lose(str(error))
                self._trouble = str(error)
                pause = min(self._span / 20, 5) * random.uniform(0.5, 1)
                self._schedule(min(self._due, _clock.now() + pause))
            return
        span = usable(answer["left_ms"])
        with self._mutex:
            if notice := notice_of(answer):
                self.notice = notice
                self.noticed.set()
            if not self._loss() and sent + span > self._end:
                self._end, self._trouble = sent + span, ""
                self._schedule(sent + span / 3 * random.uniform(0.8, 1))

    def _loss(self) -> str:
        """Return why the lock is lost, if it is. The clock decides, because a thread may wake late."""
        if os.getpid() != self._keeper.pid:  # A thread that the fork has left behind may own _mutex.
            return f"lock {self.key!r} belongs to process {self._keeper.pid}: acquire a lock after the fork"
        with self._mutex:
            if not self._released and _clock.now() >= min(self._end, self._limit):
                trouble = self._trouble or "no answer came, or this process was paused"
                why = f"it was not renewed in time: {trouble}"
                if self._limit <= self._end:
                    why = f"its max_hold of {self._max_hold:g} s is over"
                self._lose(f"lock {self.key!r} is lost, because {why}")
            return self._why_lost

    def _lose(self, why: str, warn: bool = True) -> None:
        with self._mutex:
            if not self._why_lost:
                self._why_lost = why
                if warn:
                    self._keeper.warnings.add(self._warn)
                self._unschedule()
                self.lost.set()
                self._on_loss()

    def _warn(self) -> None:
        """Nothing can stop a thread, or a generator at a yield, so the log shows when the lock ended."""
        if not self._released:
            logging.getLogger("pawlock").warning("%s", self._why_lost)

    def _watch(self, on_loss: Callable[[], None]) -> None:
        with self._mutex:
            if self._loss():
                on_loss()
            self._on_loss = on_loss


class _Lost(_native.Event):
    """An event that asks its lease first, so it is right even just after a pause or a fork."""

    def __init__(self, loss: Callable[[], str]) -> None:
        super().__init__()
        self._loss = loss

    def is_set(self) -> bool:
        return bool(self._loss()) or super().is_set()
