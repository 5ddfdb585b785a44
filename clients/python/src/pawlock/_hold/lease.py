"""A granted lock.

Lease has the mutex, reads the clock and sends the requests. Its three parts decide, and call nobody: Term
knows when it ends, Pace when it is renewed, and JobRun whether the run of a once job counts.

Users get the Lease itself, so what only an acquire may do with it is in the functions after the class.
"""

import logging
import os
import random
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from types import FrameType
from typing import Any, NamedTuple

from .._aio import tasks
from .._aio.threadless import Finish, Operation, Outcome, Request, Steps
from .._callers import exits, nesting, task_leases
from .._errors import LockLostError, PawlError, UnavailableError, may_have_arrived
from .._observe.events import AcquireEvents, LeaseEvents
from .._requests.responses import GoneError
from .._requests.server import DETACH, LAST_TIMEOUT, SINGLE_USE, Server
from .._rules.handle import with_token
from .._rules.holdings import Entry
from .._rules.job_run import JobRun
from .._rules.pace import Pace
from .._rules.term import Term
from .._runtime import clock
from .._runtime.native import Event, green, original
from .._sql.fence import Guard
from .._values import Holder, Notice, notice_of
from .held import Held
from .holding import Holding
from .keeper import Keeper, Runner
from .lost_event import LostEvent
from .resume_lock import ResumeLock
from .shared_grant import SharedGrant

RELEASE_FOR = 15.0
RELEASE_TIMEOUT = 5.0


class Renewal(NamedTuple):
    """A manual renewal that is yet to be sent."""

    expires_at: float  # when the lease expires without it
    timeout: float
    send: Callable[[float], PawlError | None]  # takes a timeout, and returns the error if it fails


class Lease(Held):
    """One acquisition of a lock. Get it from a Lock or Client.resume, and don't construct it yourself.

    A background thread renews the lease until it is released or lost. With auto_renew=False, you must call
    renew instead.

    `with lease` and `async with lease` release it when the block exits, as `with lock` does.
    """

    # CPython saves memory by sharing dict keys between instances, but only if they have fewer than 30
    # attributes. The slots keep __dict__ below that limit, and save 1 KB per lease.
    __slots__ = (
        "_entry",
        "_events",
        "_exit_watches",
        "_is_heir",
        "_job",
        "_link_has_failed",
        "_mutex",
        "_on_end",
        "_pace",
        "_release_is_owed",
        "_resume_lock",
        "_resumed",
        "_shared_grant",
        "_term",
        "_warned_of_failed_release",
    )

    key: str
    token: int
    """The fencing token. Send it with each write."""
    lost: threading.Event
    """Set when the lock is lost, but not when it is released."""
    noticed: threading.Event
    """Set when a renewal delivers a release request. The lease stays valid: you decide when to release."""
    notice: Notice | None
    """The latest release request, with its sender and reason, or None."""

    def __init__(
        self,
        server: Server,
        keeper: Keeper,
        entry: Entry,
        grant: dict[str, Any],
        since: float,
        max_hold: float,
        *,
        auto_renew: bool,
        label: str = "",
        resumed: bool = False,
        once: bool = False,
        guards_rows: bool = False,
        resume_lock: ResumeLock | None = None,
        owner: task_leases.Owner | None = None,
        is_stranger: bool = False,
        shared_grant: SharedGrant | None = None,
        is_heir: bool = False,
    ) -> None:
        key = entry.key
        super().__init__(repr(key), key if guards_rows else None)
        self.key = key
        self.token = grant["token"]
        self.lost = LostEvent(self._loss)
        self.noticed = Event()
        self.notice = None

        self._server = server
        self._keeper = keeper
        self._entry = entry
        self._handle = grant["handle"]
        self._resume_lock = resume_lock
        self._auto_renew = auto_renew
        self._label = label
        self._resumed = resumed
        self._is_stranger = is_stranger  # whether MemoryClient.occupy has acquired it
        self._shared_grant = shared_grant  # set if it is part of a streak
        self._is_heir = is_heir  # whether a hand-over has given it a later token than the handle has
        # SINGLE_USE tells the server that the claim's id will not be used again. A resumed lease can't
        # guarantee that, because another process generated the id.
        self._release_header = "" if resumed else SINGLE_USE

        # Guards the fields below. Lock order: this mutex first, then that of keeper.deadlines,
        # keeper.renewals or keeper.holdings.
        self._mutex = original("RLock")()
        self._term = Term(since, grant["left_ms"], max_hold, held_since=clock.now() if is_heir else None)
        self._pace = Pace(grant, since)
        self._job = JobRun(once, resumed)
        self._events: LeaseEvents | None = None
        self._on_loss: list[Callable[[], None]] = []
        self._release_is_owed = False  # The lease is stopped, but release must still send its request.
        self._client_closed = False  # If it is set, Client.close may have sent its own release request.
        self._warned_of_failed_release = False
        self._link_has_failed = False  # whether the last renewal on the link has got no response
        self._forget_block: Callable[[], None] | None = None
        self._exit_watches: tuple[exits.Watch, ...] = ()
        self._on_end: Callable[[], None] | None = None

        ttl = grant["left_ms"] / 1000
        holding = Holding(server, self.token, ttl, not auto_renew, self._holder, self._renew_automatically)
        try:
            with self._mutex:
                self._schedule()
                keeper.leases.add(self)
                keeper.holdings.attach(entry, holding)
            if owner:
                self._set_owner(owner)
        except BaseException:  # Nobody gets this lease, so nobody else could end its renewals.
            self._stop()
            raise

    # Loss

    def check(self) -> None:
        """Raise LockLostError if the lease was lost or released. It reads the clock and sends no request."""
        if why := self._loss():
            raise LockLostError(why, key=self.key)
        if self._term.released:
            raise LockLostError(f"lock {self.key!r} was released: acquire it again", key=self.key)

    def _has_ended(self) -> bool:
        return bool(self._loss()) or self._term.released

    def _loss(self) -> str:
        # A forked child must not take _mutex: one of the parent's threads may have held it at the fork.
        if os.getpid() != self._keeper.pid:
            return f"lock {self.key!r} belongs to process {self._keeper.pid}: acquire a lock after the fork"

        with self._mutex:
            # Read the clock, because the deadline's timer may fire late.
            if reason := self._term.due_loss(clock.now()):
                self._lose(reason, f"lock {self.key!r} is lost, because {self._explain(reason)}")
            return self._term.loss_message

    def _explain(self, reason: str) -> str:
        """Explain a loss at the deadline."""
        if reason == "max-hold":
            return f"its max_hold of {self._term.max_hold:g} s is over"
        return f"it was not renewed in time: {self._why_not_renewed()}"

    def _why_not_renewed(self) -> str:
        if self._pace.error:
            return self._pace.error
        if self._auto_renew:
            return "no response arrived, or this process was paused"
        return "auto_renew is off, and no renewal succeeded before the lease expired"

    def _lost_key(self) -> str | None:
        return None if self._term.loss_reason in ("", "closed") else self.key

    def _lose(self, reason: str, why: str, warn: bool = True, by_store: bool = False) -> None:
        with self._mutex:
            if not self._term.lose(reason, why):
                return

            # A slow observer can't delay the holder's notification below: delivering the event needs _mutex,
            # which this method holds until it is done.
            self._queue_loss()
            if warn:
                self._keeper.warnings.add(self._log_loss)
            elif self._events:
                self._keeper.warnings.add(self._events.deliver)

            if by_store:
                self._keeper.holdings.lose(self._entry, reason == "forced", self._is_in_block())
            else:
                self._keeper.holdings.remove(self._entry)

            self._unschedule()
            self.lost.set()
            for notify in self._on_loss:
                notify()

    def _log_loss(self) -> None:
        """Log the loss, because pawl can't interrupt a holder that is a thread or a suspended generator."""
        if not self._term.released:  # Otherwise the holder has already stopped.
            logging.getLogger("pawlock").warning("%s", self._term.loss_message)
        self._deliver_events()

    def _watch(self, on_loss: Callable[[], None]) -> None:
        with self._mutex:
            if self._loss():
                on_loss()
            self._on_loss.append(on_loss)

    def _break_cycles(self) -> None:
        """Drop the loss callbacks of a released lease, so that reference counting can free it."""
        self._on_loss = []
        if isinstance(self.lost, LostEvent):
            self.lost.forget_lease()

    def _queue_loss(self) -> None:
        """Queue the observer's "lost" event."""
        if self._events:
            self._events.add(
                "lost", self, self._term.loss_reason, LockLostError(self._term.loss_message, key=self.key)
            )

    def _deliver_events(self) -> None:
        if self._events:
            self._events.deliver()

    # Renewal

    def renew(self) -> None:
        """Restart the TTL, counted from this call. Raise LockLostError if the lease was lost or released.

        It sends a single request. After any other error the lease keeps its previous expiry, and you can
        retry.
        """
        self.check()
        renewal = self._plan_renewal()
        failure = renewal.send(renewal.timeout)

        self.check()  # A loss matters more than the failure, which would invite a retry.
        if failure:
            raise failure

    def _schedule(self) -> None:
        """Set the timers for the lease's deadline and for its next renewal."""
        if self._term.is_over():  # A renewal in flight must not restart the timers.
            return

        self._keeper.deadlines.set(self._loss, self._term.deadline())
        if self._auto_renew:
            self._keeper.renewals.set(self._renew_when_due, self._pace.renewal_at)

    def _renew_when_due(self) -> None:
        with self._mutex:
            if self._has_ended():
                return

            is_retry = self._pace.is_unconfirmed
            self._pace.began(clock.now())
            self._schedule()

        limit = self._keeper.renewal_limit
        if limit.is_crowded() and self._renew_on_link():
            return
        limit.run(self._renew_unless_ended, is_retry)

    def _renew_unless_ended(self) -> None:
        if not self._has_ended():  # It may have waited for a thread.
            self._renew_automatically()

    def _renew_on_link(self) -> bool:
        """Send a renewal that needs no thread, or return False."""
        if self._link_has_failed:  # Only a thread can restart the server.
            self._link_has_failed = False
            return False
        if self._resume_lock:  # It needs two requests.
            return False
        if self._events and self._events.may_block:  # The observer would delay the link's other responses.
            return False

        def note(outcome: dict[str, Any] | PawlError) -> None:
            if isinstance(outcome, PawlError):
                self._link_has_failed = isinstance(outcome.__cause__, OSError)
                self._note_failed_renewal(outcome, native=True)
            else:
                self._note_renewal(outcome, sent, native=True)

        self._end_hand_overs()
        sent = clock.now()
        timeout = self._pace.automatic_timeout()
        # Each write gives up the GIL, and a busy event loop keeps that for milliseconds.
        more_follow = self._keeper.renewals.has_due()
        return self._server.renew_on_link(self.key, self._handle, timeout, note, more_follow)

    def _end_hand_overs(self) -> None:
        """Call it before each renewal, because no heir would learn the response."""
        if self._shared_grant:
            self._shared_grant.note_renewal()

    def _renew_automatically(self) -> PawlError | None:
        return self._send_renewal(self._pace.automatic_timeout(), native=True)

    def _plan_renewal(self) -> Renewal:
        expires_at = self._term.expires_at
        return Renewal(expires_at, self._pace.manual_timeout(expires_at - clock.now()), self._send_renewal)

    def _send_renewal(self, timeout: float, header: str = "", native: bool = False) -> PawlError | None:
        """Send one renewal, and return its error if it fails."""
        self._end_hand_overs()
        body: dict[str, object] = {"handle": self._handle}
        send = partial(
            self._server.send, "renew", self.key, body, header=header, native=native, check=self.check
        )
        sent = clock.now()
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
            if isinstance(error, GoneError) and not self._term.released:
                self._lose(error.reason, str(error), by_store=True)
            self._pace.failed(str(error), clock.now())
            self._schedule()

        self._report_renewal(native, "renew_failed", max(self._term.expires_at - clock.now(), 0), error)

    def _note_renewal(self, answer: dict[str, Any], sent: float, native: bool) -> None:
        with self._mutex:
            now = clock.now()
            previous_expiry = self._term.expires_at

            if notice := notice_of(answer):
                self.notice = notice
                self.noticed.set()

            self._loss()  # A response after the deadline must not revive the lease.
            if self._term.extend(sent, answer["left_ms"]):
                self._pace.renewed(answer, sent)
                self._schedule()

        self._report_renewal(native, "renewed", now - sent, previous_expiry - now)

    def _report_renewal(self, native: bool, event: str, *args: object) -> None:
        if not self._events:
            return

        if not self._has_ended():
            self._events.add(event, self, *args)

        # Under gevent or eventlet, the observer may use monkey-patched locks, which are unsafe in a native OS
        # thread. Leave the delivery to the green thread that logs the client's warnings.
        if native and green():
            self._keeper.warnings.add(self._events.deliver)
        else:
            self._events.deliver()

    # Release

    def allow_retry(self) -> None:
        """Don't count this run of a Client.once job: after the release, it can run again in this period.

        Call it inside the block. After the release it raises RuntimeError, because the run has counted.
        """
        has_counted = self._term.released and self._job.counts()
        # Closing the client can release a lease while its work still runs, which is not the holder's mistake.
        if has_counted and not self._client_closed:
            raise RuntimeError(
                f"allow_retry came after the release, so this run of {self.key!r} counts for its period: "
                "call it inside the with block"
            )

        self._job.allow_retry()

    def release(self) -> None:
        """Release the lock, and raise LockLostError if it had been lost. Releasing twice is safe.

        If the server does not confirm the release, this logs a warning, and the lock expires after its TTL.
        """
        try:
            if self._begin_release():
                self._release(clock.now(), None)
            else:
                self._deliver_events()  # Client.close may have queued a "lost" event.
        except BaseException as interrupt:
            self._finish_interrupted_release(interrupt)
            raise

        if why := self._loss():
            raise LockLostError(why, key=self.key)

    def _start_job(self) -> None:
        if not self._job.is_due:
            return

        with self._mutex:
            if self._keeper.closed:  # close frees the period, so the job must not run.
                raise PawlError(f"acquire {self.key!r}: the client is closed", key=self.key)
            self._job.start()

    def _begin_release(self) -> bool:
        """End the renewals, and report whether the caller has to send the release."""
        if os.getpid() != self._keeper.pid:  # A forked child must not release its parent's lock.
            return False

        with self._mutex:
            self._stop(to_release=True)
            must_send = self._release_is_owed
            self._release_is_owed = False
            return must_send

    def _stop(self, to_release: bool = False) -> None:
        """End the renewals, so that the lease can't expire. A second call finishes an interrupted one."""
        if os.getpid() != self._keeper.pid:  # A forked child must not take _mutex, as _loss explains.
            return

        with self._mutex:
            self._loss()  # Record an expiry now, because a released lease no longer expires.
            if to_release and not self._term.released:
                self._release_is_owed = True
                self._keeper.releasing.add(self)  # before _unschedule removes it from keeper.leases

            self._term.stop()
            self._keeper.holdings.remove(self._entry)
            self._unschedule()
            self._exit_watches = ()

            if self._forget_block:
                self._forget_block()
                self._forget_block = None

    def _unschedule(self) -> None:
        task_leases.forget((self._server.store, self.key), self)
        self._keeper.leases.discard(self)
        self._keeper.deadlines.remove(self._loss)
        self._keeper.renewals.remove(self._renew_when_due)
        if self not in self._keeper.releasing:  # Otherwise _release notifies, after the store's response.
            self._notify_end()

    def _after_end(self, on_end: Callable[[], None]) -> None:
        """Call on_end, perhaps twice, when the lease is lost or detached, or its release has returned."""
        self._on_end = on_end
        if self._has_ended():
            self._notify_end()

    def _notify_end(self) -> None:
        if call := self._on_end:
            call()
            self._on_end = None  # only now, so that an interrupted call is repeated

    def _plan_release(self) -> tasks.ReleasePlan:
        task_leases.forget((self._server.store, self.key), self)
        operation = Operation(self._server, self._release_steps())
        return tasks.ReleasePlan(self._keeper.is_overtaken_by_close(self), operation)

    def _release_steps(self) -> Steps[None]:
        """Release for an asyncio task, without raising LockLostError."""
        observer_may_block = bool(self._events and self._events.may_block)
        if not self._begin_release():
            return Finish(self._deliver_events, observer_may_block)

        began = clock.now()
        if self._give_to_waiter():
            return Finish(partial(self._release, began, None), observer_may_block)

        outcome = None
        if not self._term.loss_message:  # _release has its own request for a lost lease.
            body = self._release_body()
            timeout = self._release_timeout()
            turn = self._server.turn("release")
            outcome = yield Request("release", self.key, body, timeout, self._release_header, turn)

        # Only that first request needs no thread. If it has failed, _release blocks while it retries.
        is_confirmed = isinstance(outcome, dict)
        may_block = observer_may_block or not is_confirmed or self._resume_lock is not None
        return Finish(partial(self._release, began, outcome), may_block)

    def _give_to_waiter(self) -> bool:
        """Hand the grant of this stopped lease over, or end its streak. Report whether it has an heir."""
        if not (shared := self._shared_grant):
            return False

        if self._has_heir():
            return True
        # Client.close may begin after this check, and release the grant. The heir then fails like any waiter.
        if self._may_hand_over() and shared.hand_over():
            return True
        shared.end()
        return False

    def _may_hand_over(self) -> bool:
        if self._term.loss_message or self._keeper.closed:
            return False
        return not self._job.stays_due()  # Its acquire was given up, and may still be withdrawn.

    def _has_heir(self) -> bool:
        """Report whether the grant is another caller's now, so that this lease must not release it."""
        return self._shared_grant is not None and self._shared_grant.was_handed_over_by(self.token)

    def _release(self, began: float, first_try: Outcome) -> None:
        """Hand the lock over, or release it unless first_try has succeeded. Then tell the observer."""
        try:
            failure = None if self._give_to_waiter() else self._release_in_store(began, first_try)
            self._end_release(failure)
        except BaseException as interrupt:
            self._finish_interrupted_release(interrupt)
            raise

    def _finish_interrupted_release(self, interrupt: BaseException) -> None:
        """Finish a release in which a signal handler has raised. Nothing else would, not even Client.close.

        The handler may have run at any point, so each step here can follow its own complete or partial run.
        """
        if os.getpid() != self._keeper.pid:
            return

        try:
            self._begin_release()
            if self._shared_grant and not self._has_heir():
                self._shared_grant.end()
            self._send_last_release()
        finally:
            self._end_release(interrupt)

    def _end_release(self, failure: BaseException | None) -> None:
        self._keeper.releasing.discard(self)
        self._notify_end()
        self._keeper.end_block(self)
        if not self._term.loss_message:
            self._break_cycles()
        self._report_release(failure)
        if self._shared_grant:  # This comes last, so that the observer hears of the heir afterwards.
            self._shared_grant.wake_heir()

    def _release_in_store(self, began: float, first_try: Outcome) -> PawlError | None:
        """Return the error if the lease was valid, and the server never confirmed its release."""
        failure = None
        if self._term.loss_reason == "closed":  # The process may be about to exit.
            self._send_last_release()
        elif self._term.loss_message:
            # Release even a lost lease. The store may have applied a renewal whose response did not
            # arrive in time, and would then keep the key locked.
            with suppress(PawlError):
                with suppress(GoneError):
                    self._send_release(1)
                self._release_resume_lock()
        else:
            if not isinstance(first_try, dict):
                failure = self._release_with_retries(began, first_try)
            if not failure:
                self._release_resume_lock()
        return failure

    def _release_with_retries(self, began: float, first_failure: PawlError | None) -> PawlError | None:
        """Send the release, with retries. Return the last error if the server never confirmed it."""
        retry_for = RELEASE_FOR if self._server.retry is None else self._server.retry
        retries_end_at = min(self._term.expires_at, began + retry_for)  # An expired lock needs no release.
        may_be_released = False  # whether a failed request may have released the lock
        unhandled = [first_failure] if first_failure else []

        while True:
            try:
                if unhandled:
                    raise unhandled.pop()
                self._send_release(self._release_timeout())
                return None
            except GoneError as gone:
                if self._was_lost_before_release(gone, may_be_released):
                    self._lose(gone.reason, str(gone), warn=False)
                return None
            except PawlError as error:
                if self not in self._keeper.releasing:  # Client.close has released the lock.
                    return None

                # Only an UnavailableError is temporary.
                if isinstance(error, UnavailableError) and (left := retries_end_at - clock.now()) > 0:
                    may_be_released |= may_have_arrived(error)
                    time.sleep(min(random.uniform(0.1, 0.5), left))
                    continue

                self._warn_of_failed_release(error)
                return error

    def _was_lost_before_release(self, gone: GoneError, may_be_released: bool) -> bool:
        """Report whether `gone` is a loss, given that the lease was valid when its release began."""
        if gone.reason == "forced":  # Neither a release nor an expiry explains that.
            return True
        if may_be_released:  # An earlier request of this release may have removed the claim.
            return False
        if gone.repeated:  # The server has received this release before.
            return False
        if self._client_closed:  # The request of Client.close may have removed the claim.
            return False
        # An expiry during the release is no loss, because the work was over.
        return clock.now() < self._term.expires_at

    def _send_release(self, timeout: float) -> None:
        self._server.send("release", self.key, self._release_body(), timeout, header=self._release_header)

    def _release_body(self) -> dict[str, object]:
        return {"handle": self._handle, "retry": self._job.stays_due()}

    def _release_timeout(self) -> float:
        # In an outage, the later leases of a multi expire while the first is being released. Use a short
        # timeout for an expired lease, or each of them would add a long one.
        if clock.now() >= self._term.expires_at:
            return LAST_TIMEOUT
        return min(max(self._pace.usable_ttl / 3, 1), RELEASE_TIMEOUT)

    def _release_resume_lock(self) -> None:
        """Let another process resume the handle. Call it only when no release is in flight."""
        if self._resume_lock:
            self._resume_lock.release()

    def _report_release(self, failure: BaseException | None) -> None:
        if self._events:
            self._events.add("released", self, clock.now() - self._events.began, failure)
            self._events.deliver()

    def _warn_of_failed_release(self, error: PawlError) -> None:
        if self._warned_of_failed_release:  # The holder and each call of Client.close can all fail.
            return
        self._warned_of_failed_release = True

        # Some errors of a private server don't name the key.
        logging.getLogger("pawlock").warning(
            "the release of %r was not confirmed: %s. The lock will expire after its TTL", self.key, error
        )

    # Closing the client

    def _turn_away(self) -> None:
        if self._resumed:  # The lock stays with its handle.
            self._stop()
            return

        self.allow_retry()
        if self._stop_for_close():
            self._release_for_close()

    def _stop_for_close(self) -> bool:
        """End the lease, and report whether the caller has to call _release_for_close."""
        with self._mutex:
            if self._is_in_block():
                self._tell_to_stop()
                return False

            self._client_closed = True
            if not self._term.released:
                self._keeper.releasing.add(self)  # before _lose removes it from keeper.leases
                self._tell_to_stop()
                self._stop()
            return True

    def _release_for_close(self) -> None:
        # Send the request even if the holder has begun its own release, because the client may be closed
        # before the holder's request is sent, and would reject it. Waiting for the holder could deadlock,
        # because a signal handler may have called Client.close in the holder's own thread.
        self._send_last_release()
        self._keeper.end_block(self)

    def _tell_to_stop(self) -> None:
        with self._mutex:
            if not self._term.released:
                self._lose("closed", f"lock {self.key!r} is lost, because its client was closed", warn=False)

    def _send_last_release(self) -> None:
        """Send an unfinished release, without the usual retries. Warn if the key may stay locked."""
        if self not in self._keeper.releasing or self._has_heir():
            return

        try:
            with suppress(GoneError):  # GoneError also means that the claim is gone.
                self._server.send_last("release", self.key, self._release_body(), self._release_header)
        except PawlError as error:
            if self in self._keeper.releasing:  # Otherwise another thread has finished the release.
                self._warn_of_failed_release(error)
        else:
            self._release_resume_lock()
            self._keeper.releasing.discard(self)

    # Detaching

    def detach(self) -> str:
        """Give up the lease in this process, leave the key locked, and return a handle for Client.resume.

        It renews the lock first. Resume the handle within the TTL, because nothing renews the lock in the
        meantime. After an UnavailableError, this process still has the lease.
        """
        self.check()
        return self._hand_over(self._renew_to_detach())

    async def detach_async(self) -> str:
        """Like detach, but does not block the event loop.

        If it is cancelled, you still have the lease, unless it is a resumed one that was already given up.
        """
        self.check()
        handle = self._finish_detach(await tasks.ask(self._renew_to_detach))
        if self._resume_lock:
            await tasks.clean_up(self._release_resume_lock, hurry=False)
        return handle

    def _hand_over(self, failure: PawlError | None) -> str:
        handle = self._finish_detach(failure)
        self._release_resume_lock()
        return handle

    def _finish_detach(self, failure: PawlError | None) -> str:
        """Give up the lease and return its handle. failure is the error of the renewal before that."""
        with self._mutex:  # Keeps another thread from releasing the lease while this one detaches it.
            self.check()
            if failure:  # The next process might have too little time to resume the lease.
                raise failure

            self._stop()
            if self._term.loss_message:  # The lease has expired since the check.
                raise LockLostError(self._term.loss_message, key=self.key)

        self._keeper.end_block(self)
        self._report_release(None)
        return with_token(self._handle, self.token) if self._is_heir else str(self._handle)

    def _renew_to_detach(self) -> PawlError | None:
        return self._send_renewal(self._pace.detach_timeout(), DETACH)

    # Fencing

    def fence(self, cursor: Any, dialect: str, resource: str | None = None) -> None:
        """Check the fencing token in a SQL transaction, so that a former holder can't write.

        The order is: lock, begin, fence, read, write, commit, release. With an ORM, open a new session
        inside the lock, because a used one returns objects that it loaded earlier::

            with client.mutex("invoice/42") as lease, Session(engine) as session, session.begin():
                lease.fence(session, "postgres")
                session.get(Invoice, 42).paid = True

        Roll back after any error. It needs the table from fence_table. Lock.transaction does all these steps.

        On PostgreSQL it reads the token with INSERT ... RETURNING. If your cursor returns rows only for a
        SELECT, it sends one as well, which can cause serialization errors between unrelated keys at
        SERIALIZABLE.

        Args:
            cursor: A DB-API cursor in the transaction, or a SQLAlchemy Session or Connection.
            dialect: "postgres", "mysql" or "sqlite".
            resource: The name of the data that the lock protects. Defaults to the key.

        Raises:
            StaleTokenError: A later holder has written to the resource.
            PawlError: No transaction is open, or a different lock protects the resource.
        """
        self._guard(dialect, resource).run(cursor)

    async def fence_async(self, cursor: Any, dialect: str, resource: str | None = None) -> None:
        """Like fence, but for an async cursor, an asyncpg connection, or SQLAlchemy's async classes."""
        await self._guard(dialect, resource).run_async(cursor)

    def _guard(self, dialect: str, resource: str | None) -> Guard:
        return Guard(dialect, resource, self.key, self.token, not self._entry.size.is_exclusive)

    # What ties a lease to its observer, its with block and its task

    def _observe(self, acquire: AcquireEvents) -> None:
        waited = acquire.finish()
        if waited is None:  # The observer already knows that the acquire was cancelled.
            return

        try:
            with self._mutex:
                self._events = LeaseEvents(acquire, self._mutex)
                self._events.add("acquired", self, waited)
                if self._term.loss_message:  # The lease was lost before it had a queue for its events.
                    self._queue_loss()
            self._events.deliver()
        except BaseException:
            # After an exception such as KeyboardInterrupt, the caller never gets the lease, and can't
            # release it.
            self.allow_retry()
            with suppress(LockLostError):
                if self._resumed:  # The lock stays with its handle.
                    self._hand_over(None)
                else:
                    self.release()
            raise

    def _note_block(self, caller: FrameType) -> None:
        if os.getpid() != self._keeper.pid:  # A forked child must not take _mutex, as _loss explains.
            return

        with self._mutex:
            if self._term.released:
                return
            if self._is_stranger:  # It simulates another process, for which a caller may wait.
                return

            self._keeper.blocks[self] = Runner.current()
            self._forget_block = nesting.note(
                self._server.store, self, self._entry.size, self._holder, caller
            )

        if owner := task_leases.current_owner(None):
            self._set_owner(owner)
        else:
            task_leases.forget((self._server.store, self.key), self)

    def _is_in_block(self) -> bool:
        return self in self._keeper.blocks and not self._term.released

    def _release_if_skipped(self, exit_method: object, forget: Callable[[], None] = lambda: None) -> None:
        def recover() -> None:
            forget()
            with suppress(LockLostError):
                self.release()

        watch = exits.Watch(exit_method, self._keeper.skipped_exits.append)
        watch.recover = recover
        self._exit_watches += (watch,)

    def _set_owner(self, owner: task_leases.Owner) -> None:
        """Record the asyncio task that must release this lease, for the deadlock checks."""
        # Without a block and without auto_renew, the task may let the lease expire on purpose, so a caller
        # that waits for the lock is not deadlocked.
        is_outside_block = owner.acquire is not None
        if is_outside_block and not self._auto_renew:
            return

        name = self._server.store, self.key
        task_leases.note(name, self, task_leases.TaskLease(owner, self._entry.size, self._holder))

        # The lease may have ended in another thread before its owner was recorded.
        if self._term.is_over():
            task_leases.forget(name, self)

    def _holder(self) -> Holder | None:
        """Describe this holder, unless the lease has ended."""
        if self._has_ended():
            return None
        if any(watch() is None for watch in self._exit_watches):  # Its block is over, and its release is due.
            return None
        return Holder(self._label, self.token, self._term.expires_at - clock.now(), self._entry.size.weight)


def report_grant(lease: Lease, events: AcquireEvents) -> None:
    """Tell the observer of lease, and enable its later events. After an exception, the lease is given up."""
    lease._observe(events)


def start_job(lease: Lease) -> None:
    """Count the run of a once job, because the caller is about to get its lease.

    Until then a release leaves the job due. Client.close can come long after the grant, while a multi
    waits for a later key, or while the caller's task waits for its event loop.
    """
    lease._start_job()


def turn_away(lease: Lease) -> None:
    """End a lease that its caller will never get, because the client was closed during the grant."""
    lease._turn_away()
