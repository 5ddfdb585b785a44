"""Renews a lease, in the background or on request."""

import math
import random
import threading
from functools import partial
from typing import Any

from . import _clock, _native
from ._errors import PawlError
from ._resume_lock import ResumeLock
from ._server import GoneError, Server
from ._term import Term, usable
from ._values import Notice, notice_of

RENEW_TIMEOUT = 60.0


def _pace(answer: dict[str, Any]) -> float:
    """Return the lease time that sets the pace of renewals. A store may need them before the TTL does."""
    renew_within: float = answer.get("renew_within_ms", math.inf) / 1000
    return min(usable(answer["left_ms"]), 3 * renew_within)


class Renewal(Term):
    """The part of a Lease that extends its deadline."""

    __slots__ = ("_renewal_at", "_resume_lock", "_usable_ttl")

    noticed: threading.Event
    """Set when a renewal delivers a release request. The lease stays valid: you decide when to release."""
    notice: Notice | None
    """The latest release request, with its sender and reason, or None."""

    def _init_renewal(
        self, server: Server, grant: dict[str, Any], auto_renew: bool, resume_lock: ResumeLock | None
    ) -> None:
        self.noticed = _native.Event()
        self.notice = None

        self._server = server
        self._handle = grant["handle"]
        self._resume_lock = resume_lock
        self._auto_renew = auto_renew
        self._usable_ttl = _pace(grant)
        self._renewal_error = ""  # the error of the last renewal, if it failed

    def renew(self) -> None:
        """Restart the TTL, counted from this call. Raise LockLostError if the lease was lost or released.

        It sends a single request. After any other error the lease keeps its previous expiry, and you can
        retry.
        """
        self.check()
        failure = self._send_renewal(self._renew_timeout())

        self.check()  # A loss matters more than the failure, which would invite a retry.
        if failure:
            raise failure

    def _schedule(self, renewal_at: float) -> None:
        """Set the timers for the lease's deadline and for its next renewal."""
        self._renewal_at = renewal_at
        if self._loss_message or self._released:  # A renewal in flight must not restart the timers.
            return

        self._keeper.deadlines.set(self._loss, min(self._expires_at, self._max_hold_at))
        if self._auto_renew:
            self._keeper.renewals.set(self._renew_when_due, renewal_at)

    def _renew_when_due(self) -> None:
        with self._mutex:
            if self._has_ended():
                return

            # Schedule the next attempt first, in case this request hangs.
            self._schedule(_clock.now() + self._usable_ttl / 6)

        self._renew_automatically()

    def _renew_automatically(self) -> PawlError | None:
        return self._send_renewal(min(self._usable_ttl, RENEW_TIMEOUT), native=True)

    def _renew_timeout(self) -> float:
        """Return the timeout of a manual renewal."""
        # Use most of the remaining time, because even a slow response extends the lease. The rest is left for
        # the caller to retry.
        most_of_remaining = (self._expires_at - _clock.now()) * 4 / 5
        shortest = self._usable_ttl / 6
        return min(max(most_of_remaining, shortest), RENEW_TIMEOUT)

    def _send_renewal(self, timeout: float, header: str = "", native: bool = False) -> PawlError | None:
        """Send one renewal, and return its error if it fails."""
        body: dict[str, object] = {"handle": self._handle}
        send = partial(
            self._server.send, "renew", self.key, body, header=header, native=native, check=self.check
        )
        sent = _clock.now()
        try:
            resume_lock = self._resume_lock
            answer = resume_lock.renew_before(send, timeout, native) if resume_lock else send(timeout)
        except PawlError as error:
            self._note_failed_renewal(error, native)
            return error

        self._note_renewal(answer, sent, native)
        return None

    def _note_failed_renewal(self, error: PawlError, native: bool) -> None:
        with self._mutex:
            # Only a GoneError from the store ends a lease before its deadline. After a release, ignore it,
            # because the release itself may have caused it.
            if isinstance(error, GoneError) and not self._released:
                self._lose(error.reason, str(error))
            self._renewal_error = str(error)

            # Retry soon, but don't delay an attempt that is due even sooner.
            pause = min(self._usable_ttl / 20, 5) * random.uniform(0.5, 1)
            self._schedule(min(self._renewal_at, _clock.now() + pause))

        self._report_renewal(native, "renew_failed", max(self._expires_at - _clock.now(), 0), error)

    def _note_renewal(self, answer: dict[str, Any], sent: float, native: bool) -> None:
        usable_ttl = usable(answer["left_ms"])
        expires_at = sent + usable_ttl  # The store may have renewed the lock as soon as the request was sent.

        with self._mutex:
            now = _clock.now()
            previous_expiry = self._expires_at

            if notice := notice_of(answer):
                self.notice = notice
                self.noticed.set()

            is_lost = self._loss()  # A response after the deadline must not revive the lease.
            extends = expires_at > self._expires_at  # The response to a later renewal may have come first.
            if extends and not is_lost:
                self._expires_at = expires_at
                self._renewal_error = ""
                self._schedule(sent + _pace(answer) / 3 * random.uniform(0.8, 1))

        self._report_renewal(native, "renewed", now - sent, previous_expiry - now)

    def _report_renewal(self, native: bool, event: str, *args: object) -> None:
        if not self._events:
            return

        if not self._has_ended():
            self._events.add(event, self, *args)

        # Under gevent or eventlet, the observer may use monkey-patched locks, which are unsafe in a native OS
        # thread. Leave the delivery to the green thread that logs the client's warnings.
        if native and _native.green():
            self._keeper.warnings.add(self._events.deliver)
        else:
            self._events.deliver()

    def _why_not_renewed(self) -> str:
        if self._renewal_error:
            return self._renewal_error
        if self._auto_renew:
            return "no response arrived, or this process was paused"
        return "auto_renew is off, and no renewal succeeded before the lease expired"
