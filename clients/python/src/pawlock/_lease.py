"""A granted lock: its deadline, its renewals and its release."""

import logging
import os
import random
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from . import _clock
from ._errors import LockLostError, PawlError, UnavailableError
from ._server import GoneError, Server
from ._timers import Keeper

RELEASE_FOR = 15.0
RELEASE_TIMEOUT = 5.0


def usable(left_ms: int) -> float:
    """Return the seconds until a loss is told. The rest of left_ms is for the work to stop."""
    return (left_ms - min(left_ms / 10, 1000)) / 1000


class Lease:
    """A held lock, which a thread renews until it is released or lost. Only a Lock makes one."""

    key: str
    token: int
    """The fencing token. Send it with each write."""
    lost: threading.Event
    """Is set when the lock is lost. A release does not set it."""

    def __init__(self, server: Server, keeper: Keeper, key: str, grant: dict[str, Any], since: float) -> None:
        self.key, self.token, self.lost = key, grant["token"], _Lost(self._loss)
        self._server, self._handle, self._keeper = server, grant["handle"], keeper
        self._span = usable(grant["left_ms"])
        self._retry = False
        self._mutex = threading.RLock()  # guards the fields below; is taken before that of a timer
        self._end = since + self._span
        self._trouble = ""  # of the last renewal
        self._why_lost = ""
        self._released = False
        self._on_loss: Callable[[], None] = lambda: None
        with self._mutex:
            self._schedule(since + self._span / 3 * random.uniform(0.8, 1))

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
                    self._server.post("release", self.key, body, 1)
            else:
                self._send_release(body)
        if why := self._loss():
            raise LockLostError(why)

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
                self._server.post("release", self.key, body, min(max(self._span / 3, 1), RELEASE_TIMEOUT))
            except GoneError as error:
                # The work ended in time. An earlier try, or the TTL since then, may have ended the claim.
                if error.forced or (not (may_have_arrived or error.repeated) and _clock.now() < self._end):
                    self._lose(str(error))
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
            self._keeper.deadlines.set(self._loss, self._end)
            self._keeper.renewals.set(self._start_renewal, renewal)

    def _unschedule(self) -> None:
        self._keeper.deadlines.remove(self._loss)
        self._keeper.renewals.remove(self._start_renewal)

    def _start_renewal(self) -> None:
        """Each renewal has its own thread, so one that hangs does not delay the next try."""
        with self._mutex:
            if self._loss() or self._released:
                return
            self._schedule(_clock.now() + self._span / 6)
        try:
            threading.Thread(target=self._renew, name="pawl renewal", daemon=True).start()
        except RuntimeError as error:
            with self._mutex:
                self._trouble = str(error)

    def _renew(self) -> None:
        sent = _clock.now()
        try:
            answer = self._server.post("renew", self.key, {"handle": self._handle}, min(self._span, 60))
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
            if not self._loss() and sent + span > self._end:
                self._end, self._trouble = sent + span, ""
                self._schedule(sent + span / 3 * random.uniform(0.8, 1))

    def _loss(self) -> str:
        """Return why the lock is lost, if it is. The clock decides, because a thread may wake late."""
        if os.getpid() != self._keeper.pid:  # A thread that the fork has left behind may own _mutex.
            return f"lock {self.key!r} belongs to process {self._keeper.pid}: acquire a lock after the fork"
        with self._mutex:
            if not self._released and _clock.now() >= self._end:
                why = self._trouble or "no answer came, or this process was paused"
                self._lose(f"lock {self.key!r} is lost, because it was not renewed in time: {why}")
            return self._why_lost

    def _lose(self, why: str) -> None:
        with self._mutex:
            if not self._why_lost:
                self._why_lost = why
                self._unschedule()
                self.lost.set()
                self._on_loss()

    def _watch(self, on_loss: Callable[[], None]) -> None:
        with self._mutex:
            if self._loss():
                on_loss()
            self._on_loss = on_loss


class _Lost(threading.Event):
    """An event that asks its lease first, so it is right even just after a pause or a fork."""

    def __init__(self, loss: Callable[[], str]) -> None:
        super().__init__()
        self._loss = loss

    def is_set(self) -> bool:
        return bool(self._loss()) or super().is_set()

    def wait(self, timeout: float | None = None) -> bool:
        return self.is_set() or super().wait(timeout) or self.is_set()
