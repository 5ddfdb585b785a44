"""Turns a handle into a lease."""

import asyncio
import time
from functools import partial
from typing import Any

from .._aio import tasks
from .._errors import LockLostError, PawlError, UnavailableError, is_pause
from .._hold.lease import Lease, report_grant, turn_away
from .._hold.resume_lock import ResumeLock
from .._observe.events import AcquireEvents
from .._requests.responses import GoneError
from .._requests.server import LOOK_TIMEOUT, with_retries
from .._rules import handle
from .._rules.attempts import LONGEST_PAUSE
from .._rules.term import usable
from .._runtime import clock, hosts
from .outage import OutageWarning
from .session import Session

PAUSE_POLL = 0.5
PAUSED_TIMEOUT = 5.0

# When the renewal began, and the grant.
Renewal = tuple[float, dict[str, Any]]


class Resumption:
    """One call of Client.resume: renew or renew_async, and then begin.

    A failure never releases the lock, so the handle can be resumed again.
    """

    def __init__(
        self, session: Session, text: str, max_hold: float, auto_renew: bool, guards_rows: bool
    ) -> None:
        self._server = server = session.server
        self._keeper = session.keeper()
        self._text = text.strip()
        self._handle = handle.parse(text)
        self._max_hold = max_hold
        self._auto_renew = auto_renew
        self._resume_lock = ResumeLock(server, self._handle, session.label())
        self._renew_lock = partial(server.send, "renew", self._handle.key, {"handle": self._text})

        self._give_up = clock.now() + LONGEST_PAUSE
        self._poll = min(self._handle.ttl_ms / 1000 / 6, PAUSE_POLL)
        self._warning = OutageWarning(server)

        self._guards_rows = guards_rows and not (self._handle.shared or self._handle.once)
        if self._guards_rows:
            hosts.refuse_open_transaction(self._handle.key)

    def renew(self) -> Renewal:
        """Acquire the resume lock, and renew the lock.

        A pause of Redis refuses the resume lock like any new lock, although the lock itself may have
        survived. This waits for its end.
        """
        while not (renewal := self._renew_unless_paused()):
            try:
                time.sleep(self._poll)
            except BaseException:
                self._abandon()
                raise
        return renewal

    async def renew_async(self) -> Renewal:
        """Like renew, but it waits in the event loop, so that a cancellation ends the wait."""
        while not (renewal := await tasks.ask_or_undo(self._renew_unless_paused, self._abandon)):
            try:
                await asyncio.sleep(self._poll)
            except asyncio.CancelledError:
                await tasks.clean_up(self._abandon, hurry=True)
                raise
        return renewal

    def begin(self, sent: float, grant: dict[str, Any], events: AcquireEvents | None) -> Lease:
        lease = Lease(
            self._server,
            self._keeper,
            self._handle.key,
            grant,
            sent,
            self._max_hold,
            shared=self._handle.shared,
            auto_renew=self._auto_renew,
            resumed=True,
            once=self._handle.once,
            guards_rows=self._guards_rows,
            resume_lock=self._resume_lock if self._resume_lock.is_held() else None,
        )
        if self._keeper.closed:
            turn_away(lease)
            self._abandon()
            raise self._closed_error()

        self._keeper.warnings.expect()
        if events:
            report_grant(lease, events)
        return lease

    def _renew_unless_paused(self) -> Renewal | None:
        try:
            return with_retries(self._attempt)
        except BaseException as error:
            self._abandon()
            if isinstance(error, GoneError):
                raise self._lost_error(error) from None
            if isinstance(error, PawlError):
                error.key = self._handle.key  # It may have had the resume lock's.
            raise

    def _attempt(self) -> Renewal | None:
        key = self._handle.key
        if self._keeper.closed:
            raise self._closed_error()

        began = clock.now()
        try:
            self._resume_lock.acquire(LOOK_TIMEOUT)
        except UnavailableError as error:
            if not is_pause(error) or clock.now() >= self._give_up:
                raise
            self._warning.note_failure(error, began, 0)
            self._resume_lock.renew_lock_if_free(self._renew_lock, PAUSED_TIMEOUT)
            return None

        sent = clock.now()
        answer = self._resume_lock.renew_before(self._renew_lock, LOOK_TIMEOUT)
        if clock.now() >= sent + usable(answer["left_ms"]) * 2 / 3:
            raise UnavailableError(f"resume {key!r}: the response arrived too late. Try again")
        return sent, {**answer, "token": self._handle.token, "handle": self._text}

    def _abandon(self) -> None:
        self._resume_lock.release()

    def _lost_error(self, gone: GoneError) -> LockLostError:
        key = self._handle.key
        if gone.reason != "expired":
            return LockLostError(str(gone), key=key)
        # The store says "expired" for any lock of which it has no trace.
        return LockLostError(f"resume {key!r}: the lock is no longer held", key=key)

    def _closed_error(self) -> PawlError:
        return PawlError(f"resume {self._handle.key!r}: the client is closed", key=self._handle.key)
