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

TICK = 0.5  # Timers stand still while the machine is suspended, so no sleep is longer.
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

    def __init__(self, server: Server, key: str, grant: dict[str, Any], since: float) -> None:
        self.key, self.token, self.lost = key, grant["token"], _Lost(self._loss)
        self._server, self._handle, self._pid = server, grant["handle"], os.getpid()
        self._span = usable(grant["left_ms"])
        self._retry = False
        self._changed = threading.Condition()  # guards the fields below
        self._end = since + self._span
        self._due = since + self._span / 3
        self._trouble = ""  # of the last renewal
        self._why_lost = ""
        self._released = False
        self._on_loss: Callable[[], None] = lambda: None
        threading.Thread(target=self._keep, name="pawl lease", daemon=True).start()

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
        if os.getpid() != self._pid:
            return False
        with self._changed:
            self._loss()
            first, self._released = not self._released, True
            self._changed.notify()
            return first

    def _send_release(self, body: dict[str, object]) -> None:
        give_up = min(self._end, _clock.now() + RELEASE_FOR)
        repeated = False
        while True:
            try:
                self._server.post("release", self.key, body, min(max(self._span / 3, 1), RELEASE_TIMEOUT))
            except GoneError as error:
                # The work ended in time. An earlier try, or the TTL since then, may have ended the claim.
                if error.forced or (not repeated and _clock.now() < self._end):
                    self._lose(str(error))
            except PawlError as error:
                if isinstance(error, UnavailableError) and _clock.now() < give_up:
                    repeated = True
                    time.sleep(random.uniform(0.1, 0.5))
                    continue
                logging.getLogger("pawlock").warning("%s. The lock ends with its TTL", error)
            return

    def _keep(self) -> None:
        """Watch the deadline. Each renewal has its own thread, so one that hangs delays nothing."""
        with self._changed:
            while not self._loss() and not self._released:
                now = _clock.now()
                if now >= self._due:
                    self._due = now + self._span / 6
                    try:
                        threading.Thread(target=self._renew, name="pawl renewal", daemon=True).start()
                    except RuntimeError as error:
                        self._trouble = str(error)
                self._changed.wait(min(self._due, self._end, now + TICK) - _clock.now())

    def _renew(self) -> None:
        sent = _clock.now()
        try:
            answer = self._server.post("renew", self.key, {"handle": self._handle}, min(self._span, 60))
        except PawlError as error:
            with self._changed:
                if isinstance(error, GoneError) and not self._released:
                    self._lose(str(error))
                self._trouble = str(error)
                self._due = min(self._due, _clock.now() + min(self._span / 20, 5) * random.uniform(0.5, 1))
                self._changed.notify()
            return
        span = usable(answer["left_ms"])
        with self._changed:
            if not self._loss() and sent + span > self._end:
                self._end, self._trouble = sent + span, ""
                self._due = sent + span / 3 * random.uniform(0.8, 1)

    def _loss(self) -> str:
        """Return why the lock is lost, if it is. The clock decides, because a thread may wake late."""
        if os.getpid() != self._pid:  # A thread that the fork has left behind may own _changed.
            return f"lock {self.key!r} belongs to process {self._pid}: acquire a lock after the fork"
        with self._changed:
            if not self._released and _clock.now() >= self._end:
                why = self._trouble or "no answer came, or this process was paused"
                self._lose(f"lock {self.key!r} is lost, because it was not renewed in time: {why}")
            return self._why_lost

    def _lose(self, why: str) -> None:
        with self._changed:
            if not self._why_lost:
                self._why_lost = why
                self.lost.set()
                self._on_loss()

    def _watch(self, on_loss: Callable[[], None]) -> None:
        with self._changed:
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
