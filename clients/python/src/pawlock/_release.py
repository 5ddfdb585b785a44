"""Releases a lease, for its holder or because its client is closing."""

import logging
import os
import random
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from . import _clock, _exits
from ._errors import LockLostError, PawlError, UnavailableError
from ._renewal import Renewal
from ._server import LAST_TIMEOUT, SINGLE_USE, GoneError
from ._threadless import Finish, Operation, Outcome, Request, Steps

RELEASE_FOR = 15.0
RELEASE_TIMEOUT = 5.0


class Release(Renewal):
    """The part of a Lease that ends it, and decides whether the run of a once job counts."""

    __slots__ = (
        "_exit_watches",
        "_is_once",
        "_job_is_due",
        "_on_end",
        "_release_is_owed",
        "_warned_of_failed_release",
    )

    def _init_release(self, resumed: bool, once: bool) -> None:
        # SINGLE_USE tells the server that the claim's id will not be used again. A resumed lease can't
        # guarantee that, because another process generated the id.
        self._release_header = "" if resumed else SINGLE_USE

        self._is_once = once
        self._retry_allowed = False
        self._job_is_due = once and not resumed  # until the caller gets the lease: see _start_job

        self._release_is_owed = False  # The lease is stopped, but release must still send its request.
        self._client_closed = False  # If it is set, Client.close may have sent its own release request.
        self._warned_of_failed_release = False
        self._forget_block: Callable[[], None] | None = None
        self._exit_watches: tuple[_exits.Watch, ...] = ()
        self._on_end: Callable[[], None] | None = None

    def allow_retry(self) -> None:
        """Don't count this run of a Client.once job: after the release, it can run again in this period.

        Call it inside the block. After the release it raises RuntimeError, because the run has counted.
        """
        stays_due = self._retry_allowed or self._job_is_due
        has_counted = self._is_once and self._released and not stays_due
        # Closing the client can release a lease while its work still runs, which is not the holder's mistake.
        if has_counted and not self._client_closed:
            raise RuntimeError(
                f"allow_retry came after the release, so this run of {self.key!r} counts for its period: "
                "call it inside the with block"
            )

        self._retry_allowed = True

    def release(self) -> None:
        """Release the lock, and raise LockLostError if it had been lost. Releasing twice is safe.

        If the server does not confirm the release, this logs a warning, and the lock expires after its TTL.
        """
        if self._stop(to_release=True):
            self._release(_clock.now(), None)
        else:
            self._deliver_events()  # Client.close may have queued a "lost" event.

        if why := self._loss():
            raise LockLostError(why, key=self.key)

    def _start_job(self) -> None:
        if not self._job_is_due:
            return

        with self._mutex:
            if self._keeper.closed:  # close frees the period, so the job must not run.
                raise PawlError(f"acquire {self.key!r}: the client is closed", key=self.key)
            self._job_is_due = False

    def _stop(self, to_release: bool = False) -> bool:
        """End the renewals, and report whether the caller has to send the release."""
        if os.getpid() != self._keeper.pid:  # A forked child must not release its parent's lock.
            return False

        with self._mutex:
            self._loss()  # Record an expiry now, because a released lease no longer expires.
            is_first_stop = not self._released
            self._released = True

            if is_first_stop and to_release:
                self._keeper.releasing.add(self)  # before _unschedule removes it from keeper.leases
            self._unschedule()
            self._exit_watches = ()

            if is_first_stop and self._forget_block:
                self._forget_block()
                self._forget_block = None

            must_send = is_first_stop or self._release_is_owed
            self._release_is_owed = False
            return must_send

    def _stop_before_release(self) -> None:
        """End the renewals now, so that the lease can't expire. The caller must still call release."""
        if os.getpid() != self._keeper.pid:  # A forked child must not take _mutex, as _loss explains.
            return

        with self._mutex:
            self._release_is_owed = self._stop(to_release=True)

    def _unschedule(self) -> None:
        self._set_owner(None)
        self._keeper.leases.discard(self)
        self._keeper.deadlines.remove(self._loss)
        self._keeper.renewals.remove(self._renew_when_due)
        if self not in self._keeper.releasing:  # Otherwise _release notifies, after the store's response.
            self._notify_end()

    def _after_end(self, call: Callable[[], None]) -> None:
        """Call call when the lease is lost or detached, or its release has returned. It may come twice."""
        self._on_end = call
        if self._has_ended():
            self._notify_end()

    def _notify_end(self) -> None:
        if call := self._on_end:
            self._on_end = None
            call()

    def _release_operation(self) -> Operation[None]:
        return Operation(self._server, self._release_steps())

    def _release_steps(self) -> Steps[None]:
        """Release for an asyncio task, without raising LockLostError."""
        observer_may_block = bool(self._events and self._events.may_block)
        if not self._stop(to_release=True):
            return Finish(self._deliver_events, observer_may_block)

        began = _clock.now()
        outcome = None
        if not self._loss_message:  # _release has its own request for a lost lease.
            body = self._release_body()
            timeout = self._release_timeout()
            turn = self._server.turn("release")
            outcome = yield Request("release", self.key, body, timeout, self._release_header, turn)

        # Only that first request needs no thread. If it has failed, _release blocks while it retries.
        is_confirmed = isinstance(outcome, dict)
        may_block = observer_may_block or not is_confirmed or self._resume_lock is not None
        return Finish(partial(self._release, began, outcome), may_block)

    def _release(self, began: float, first_try: Outcome) -> None:
        """Release the lock in the store, unless first_try has succeeded. Then tell the observer."""
        failure: BaseException | None = None
        try:
            if self._loss_reason == "closed":  # The process may be about to exit.
                self._send_last_release()
            elif self._loss_message:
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
        except BaseException as interrupt:
            # A signal handler has raised, perhaps before the request was sent. Nothing else would release
            # this lease, not even Client.close.
            failure = interrupt
            self._send_last_release()
            raise
        finally:
            self._keeper.releasing.discard(self)
            self._notify_end()
            self._keeper.end_block(self)
            if not self._loss_message:
                self._break_cycles()
            self._report_release(failure)

    def _release_with_retries(self, began: float, first_failure: PawlError | None) -> PawlError | None:
        """Send the release, with retries. Return the last error if the server never confirmed it."""
        retry_for = RELEASE_FOR if self._server.retry is None else self._server.retry
        retries_end_at = min(self._expires_at, began + retry_for)  # An expired lock needs no release.
        may_have_arrived = False  # whether a failed request may have released the lock
        unhandled = [first_failure] if first_failure else []

        while True:
            try:
                if unhandled:
                    raise unhandled.pop()
                self._send_release(self._release_timeout())
                return None
            except GoneError as gone:
                if self._was_lost_before_release(gone, may_have_arrived):
                    self._lose(gone.reason, str(gone), warn=False)
                return None
            except PawlError as error:
                if self not in self._keeper.releasing:  # Client.close has released the lock.
                    return None

                # Only an UnavailableError is temporary.
                if isinstance(error, UnavailableError) and (left := retries_end_at - _clock.now()) > 0:
                    may_have_arrived |= error._may_have_arrived
                    time.sleep(min(random.uniform(0.1, 0.5), left))
                    continue

                self._warn_of_failed_release(error)
                return error

    def _was_lost_before_release(self, gone: GoneError, may_have_arrived: bool) -> bool:
        """Report whether `gone` is a loss, given that the lease was valid when its release began."""
        if gone.reason == "forced":  # Neither a release nor an expiry explains that.
            return True
        if may_have_arrived:  # An earlier request of this release may have removed the claim.
            return False
        if gone.repeated:  # The server has received this release before.
            return False
        if self._client_closed:  # The request of Client.close may have removed the claim.
            return False
        return _clock.now() < self._expires_at  # An expiry during the release is no loss: the work was over.

    def _send_release(self, timeout: float) -> None:
        self._server.send("release", self.key, self._release_body(), timeout, header=self._release_header)

    def _release_body(self) -> dict[str, object]:
        return {"handle": self._handle, "retry": self._retry_allowed or self._job_is_due}

    def _release_timeout(self) -> float:
        # In an outage, the later leases of a multi expire while the first is being released. Use a short
        # timeout for an expired lease, or each of them would add a long one.
        if _clock.now() >= self._expires_at:
            return LAST_TIMEOUT
        return min(max(self._usable_ttl / 3, 1), RELEASE_TIMEOUT)

    def _release_resume_lock(self) -> None:
        """Let another process resume the handle. Call it only when no release is in flight."""
        if self._resume_lock:
            self._resume_lock.release()

    def _report_release(self, failure: BaseException | None) -> None:
        if self._events:
            self._events.add("released", self, _clock.now() - self._events.began, failure)
            self._events.deliver()

    def _warn_of_failed_release(self, error: PawlError) -> None:
        if self._warned_of_failed_release:  # The holder and each call of Client.close can all fail.
            return
        self._warned_of_failed_release = True

        # Some errors of a private server don't name the key.
        logging.getLogger("pawlock").warning(
            "the release of %r was not confirmed: %s. The lock will expire after its TTL", self.key, error
        )

    def _close(self) -> None:
        """Release the lease because its client is closing, unless a with block will release it."""
        if self._stop_for_close():
            self._release_for_close()

    def _stop_for_close(self) -> bool:
        """End the lease, and report whether the caller has to call _release_for_close."""
        with self._mutex:
            if self._is_in_block():
                self._tell_to_stop()
                return False

            self._client_closed = True
            if not self._released:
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
            if not self._released:
                self._lose("closed", f"lock {self.key!r} is lost, because its client was closed", warn=False)

    def _send_last_release(self) -> None:
        """Send an unfinished release, without the usual retries. Warn if the key may stay locked."""
        if self not in self._keeper.releasing:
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

    def _is_overtaken_by_close(self) -> bool:
        return self._keeper.is_overtaken_by_close(self)
