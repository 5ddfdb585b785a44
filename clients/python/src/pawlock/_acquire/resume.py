"""Turns a handle into a lease."""

import asyncio
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

from .._aio import tasks
from .._errors import AbortedError, LockLostError, PawlError, UnavailableError, is_pause
from .._hold.lease import Lease, report_grant, turn_away
from .._hold.resume_lock import ResumeLock
from .._observe.events import AcquireEvents
from .._requests.responses import GoneError
from .._requests.server import LOOK_TIMEOUT, with_retries
from .._requests.turns import Abort
from .._rules import handle
from .._rules.attempts import LONGEST_PAUSE
from .._rules.holdings import Caller, Entry
from .._rules.term import usable
from .._runtime import clock, hosts
from .outage import OutageWarning
from .session import Session
from .withheld import Grant, Rejection, Withheld

PAUSE_POLL = 0.5
PAUSED_TIMEOUT = 5.0


class Resumption:
    """One call of Client.resume.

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
        self._entry = Entry(self._handle.key, self._text, self._handle.size)
        self._abort = Abort()

        self._give_up = clock.now() + LONGEST_PAUSE
        self._poll = min(self._handle.ttl_ms / 1000 / 6, PAUSE_POLL)
        self._warning = OutageWarning(server, self._handle.key)

        self._guards_rows = guards_rows and self._handle.size.is_exclusive and not self._handle.once
        if self._guards_rows:
            hosts.refuse_open_transaction(self._handle.key)

    def run(self, events: AcquireEvents | None) -> Lease:
        grant = self._renew()
        with self._listed(grant) as withheld:
            if withheld:
                grant = self._outwait(withheld)
            return self._begin(grant, events)

    async def run_async(self, events: AcquireEvents | None) -> Lease:
        grant = await self._renew_async()
        with self._listed(grant) as withheld:
            if withheld:
                grant = await tasks.ask_or_undo(partial(self._outwait, withheld), self._abandon, self._abort)
            return self._begin(grant, events)

    def _renew(self) -> Grant:
        """Acquire the resume lock, and renew the lock.

        A pause of Redis refuses the resume lock like any new lock, although the lock itself may have
        survived. This waits for its end.
        """
        while not (grant := self._renew_unless_paused()):
            try:
                time.sleep(self._poll)
            except BaseException:
                self._abandon()
                raise
        return grant

    async def _renew_async(self) -> Grant:
        """Like _renew, but it waits in the event loop, so that a cancellation ends the wait."""
        while not (grant := await tasks.ask_or_undo(self._renew_unless_paused, self._abandon)):
            try:
                await asyncio.sleep(self._poll)
            except asyncio.CancelledError:
                await tasks.clean_up(self._abandon, hurry=True)
                raise
        return grant

    @contextmanager
    def _listed(self, grant: Grant) -> Iterator[Withheld | None]:
        """Add the lock to the client's holdings, unless the block fails. Yield None if it has no rivals."""
        keeper = self._keeper
        try:
            if rivals := keeper.holdings.add(self._entry):
                caller = Caller(wait=0, resumes=True)
                yield Withheld(self._server, keeper, self._entry, rivals, grant, caller, self._renew_both)
            else:
                yield None
        except BaseException:
            if os.getpid() == keeper.pid:  # One of the parent's threads may have held the mutex at the fork.
                keeper.holdings.remove(self._entry)
            raise

    def _outwait(self, withheld: Withheld) -> Grant:
        with self._abandoning():
            try:
                outcome = withheld.outwait(self._abort)
            except AbortedError:
                if self._keeper.closed:
                    raise self._closed_error() from None
                raise

            if isinstance(outcome, Rejection):
                raise outcome.error
            return outcome

    def _renew_both(self, timeout: float, native: bool) -> dict[str, Any]:
        return self._resume_lock.renew_before(partial(self._renew_lock, native=native), timeout, native)

    def _begin(self, grant: Grant, events: AcquireEvents | None) -> Lease:
        lease = Lease(
            self._server,
            self._keeper,
            self._entry,
            grant.fields,
            grant.since,
            self._max_hold,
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

    def _renew_unless_paused(self) -> Grant | None:
        with self._abandoning():
            return with_retries(self._attempt)

    @contextmanager
    def _abandoning(self) -> Iterator[None]:
        """After an exception, release the resume lock, and raise what the caller of resume expects."""
        try:
            yield
        except BaseException as error:
            self._abandon()
            if isinstance(error, GoneError):
                raise self._lost_error(error) from None
            if isinstance(error, PawlError):
                error.key = self._handle.key  # It may have had the resume lock's.
            raise

    def _attempt(self) -> Grant | None:
        key = self._handle.key
        if self._keeper.closed:
            raise self._closed_error()

        began = clock.now()
        try:
            self._resume_lock.acquire(LOOK_TIMEOUT)
        except UnavailableError as error:
            if not is_pause(error) or clock.now() >= self._give_up:
                raise
            self._warning.note_failure(error, began, 0, "waits")
            self._resume_lock.renew_lock_if_free(self._renew_lock, PAUSED_TIMEOUT)
            return None

        sent = clock.now()
        answer = self._resume_lock.renew_before(self._renew_lock, LOOK_TIMEOUT)
        if clock.now() >= sent + usable(answer["left_ms"]) * 2 / 3:
            raise UnavailableError(f"resume {key!r}: the response arrived too late. Try again")
        return Grant(sent, {**answer, "token": self._handle.token, "handle": self._text})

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
