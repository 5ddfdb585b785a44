"""Sends the requests for a lock, as Attempts decides, and withdraws the claim if the caller gives up."""

import asyncio
import math
import os
import random
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any, NamedTuple, NoReturn

from .._aio.threadless import Finish, Operation, Request, Steps
from .._callers import task_leases
from .._errors import (
    AbortedError,
    LockHeldError,
    OverrunError,
    PawlError,
    UnavailableError,
    is_denial,
    is_pause,
)
from .._hold.held import give_back
from .._hold.lease import Lease, report_grant, turn_away
from .._hold.shared_grant import SharedGrant
from .._observe.events import AcquireEvents
from .._requests.responses import BlockedError, GoneError, OverdueError
from .._requests.server import HAND_OVER, SINGLE_USE
from .._requests.turns import Abort, Turn, at_once, long_waits
from .._rules.attempts import IMMEDIATELY, Attempts, Limits, Response, Retry
from .._rules.holdings import Caller, Entry
from .._rules.outage import Sequel
from .._rules.term import usable
from .._runtime import clock, ctrl_c, workers
from .key_place import KeyPlace
from .outage import OutageWarning
from .spec import Spec
from .withheld import Grant, Rejection, Withheld

FIRST_TIMEOUT = 8.0  # gives a private server time to diagnose a wrong store address
SHORT_WAIT = 0.05  # how long a request waits for the lock once this process's limit on long polls is reached
MAX_SHORT_WAITS = 16  # More concurrent short waits would only waste CPU.
# Limits the threads of _withdraw_later. During an outage, every failed acquire would start one.
MAX_LATE_WITHDRAWALS = 1024
START_OVER = Retry(backoff=0.1, limit=0.1)  # A server that grants what it won't renew must not cause a spin.


class Setback(NamedTuple):
    """A request that has not brought a lease, and what follows it."""

    error: Exception | None  # None only in SEND
    retry: Retry | None  # None if error is final
    id_is_spent: bool = False  # whether the store has granted the claim's id, but the grant is of no use
    late_handle: str = ""  # that grant, if it must still be released


SEND = Setback(None, IMMEDIATELY)  # The next request is due, and nothing must be done before it.


class Claim:
    """The requests for one lock share an id, so a retry gets the same grant or place in the queue.

    _next says what happens next. Under asyncio, _steps advances it for as long as that needs no thread, and
    acquire then continues from there.

    From the time began, it waits for the lock for `wait` seconds, and for a store that is down for
    outage_wait. owner is the task that will hold the lease.

    A claim that gets a hand-over while it is queued is an heir. It has sent nothing, and the grant has
    another claim's id, so it gives that grant up by releasing the handle.
    """

    def __init__(
        self,
        spec: Spec,
        wait: float,
        outage_wait: float,
        abort: Abort,
        began: float,
        events: AcquireEvents | None = None,
        owner: task_leases.Owner | None = None,
        retries: bool = True,  # If it is false, the first UnavailableError is final.
        on_rivals: Callable[[], None] | None = None,  # called when a grant is withheld. It must not block.
        is_alone: bool = False,  # whether it is no part of a multi
    ) -> None:
        session = spec.session
        self._shortcut = session.shortcut(spec.key, wait)
        self._began = began
        self._whole_wait = wait
        self.wait = self._shortcut.wait if self._shortcut else wait
        self.abort = abort
        self.events = events

        self._spec = spec
        self._key = spec.key
        self._server = server = session.server
        self._keeper = session.keeper()
        self._fields = spec.fields(self._keeper.label)
        self._owner = owner
        self._retries = retries
        self._on_rivals = on_rivals

        limits = Limits(
            began=began,
            wait=self.wait,
            outage_wait=outage_wait,
            ttl=spec.ttl,
            once=bool(spec.every_ms),
            private=server.private,
            retry=server.retry,
        )
        self._attempts = Attempts(limits)
        self._id = os.urandom(16).hex()
        self._next: Lease | Withheld | Setback = SEND
        self._entry: Entry | None = None  # that of the latest grant
        self._warning: OutageWarning | None = None

        # A request waits up to _longest_poll for the lock in the server, and times out _response_timeout
        # later. Both scale with the TTL, so that if a response is lost, the retry arrives before the claim
        # expires in the store.
        self._longest_poll = min(max(spec.ttl / 3, 1), 20)
        self._response_timeout = min(max(spec.ttl / 3, 2), 5)

        self._request_limit = at_once()
        self._place = KeyPlace(spec, self._keeper, wait, self._request_limit, is_alone)

    # Waiting in this process

    @contextmanager
    def queued(self, start: Callable[[], None], cancelled: Callable[[], bool]) -> Iterator[None]:
        """Join this process's queue for the key, without blocking a thread.

        start is called, from any thread, when the caller should go on to call acquire.
        """
        if self.wait:
            self._place.turn.on_admission(start, cancelled)
            self.abort.on_set(start)
        self._keeper.waits.add(self)

        timer = None
        try:
            if (hopes_for := self._place.join()) < math.inf:
                timer = asyncio.get_running_loop().call_later(hopes_for, self._place.turn.stop_hoping)
            if (
                not self.wait  # A try-lock skips the queue.
                or self._place.turn.wait(0)  # This claim's turn has already come.
                or self._keeper.closed  # close may have missed this claim, and nobody else would start it.
            ):
                start()
            yield
        finally:
            # Leaving the queue starts the next waiter. A forked child must not do that, because the waiters
            # in its copy of the queue belong to the parent.
            if not self._is_forked() and self._place.leave():
                self._release_inherited_soon()
            self._keeper.waits.discard(self)
            if timer:
                timer.cancel()

    def leave_if_closed(self) -> PawlError | None:
        """If the client was closed while this claim was queued, leave the queue and return the error.

        This lets a queued asyncio task fail without starting a worker thread. Otherwise Client.close could
        start thousands of threads, which would compete for the queue's mutex and delay the close.
        """
        if not self._keeper.closed:
            return None
        if self._place.turn.came:  # The claim is no longer queued, and fails in the usual way.
            return None
        if self._observer_may_block():  # Calling the observer needs a thread.
            return None

        self._place.turn.leave()
        return self._closed_error()

    # Deciding

    def _follow(self, outcome: dict[str, Any] | Exception) -> Lease | Withheld | Setback:
        """Return what follows the outcome of the last request. It does not block."""
        if isinstance(outcome, GoneError):  # The store has granted the claim, and it has already ended.
            return self._after_late_grant(handle="")
        if not isinstance(outcome, dict):
            return self._after_error(outcome)

        # The lease counts from when the request was sent, plus the time that it waited in the server.
        since = self._attempts.sent_at + outcome["waited_ms"] / 1000
        grant = Grant(since, outcome)
        if _is_too_late(grant):
            return self._after_late_grant(outcome["handle"])

        # A grant becomes a lease immediately, so that its renewals start even if acquire runs much later.
        return self._withhold(grant) or self._lease_for(*grant, self._place.share(grant))

    def _follow_hand_over(self) -> None:
        """If a hand-over has come, treat it like the outcome of a request. It does not block."""
        if not (shared := self._place.take_inherited()):
            return

        grant = Grant(shared.since, shared.inherit())
        if _is_too_late(grant):  # This process was paused.
            why = f"acquire {self._key!r}: the hand-over arrived too late"
            self._next = Setback(UnavailableError(why, key=self._key), IMMEDIATELY, late_handle=shared.handle)
        else:
            self._next = self._withhold(grant) or self._lease_for(*grant, shared)

        if not isinstance(self._next, Lease):
            shared.end()

    def _withhold(self, grant: Grant) -> Withheld | None:
        """List grant in the client's holdings. Return None if it has no rivals."""
        handle = grant.fields["handle"]
        self._entry = entry = Entry(self._key, handle, self._spec.size)
        rivals = [] if self._spec.is_stranger else self._keeper.holdings.add(entry)
        if not rivals:
            return None

        if self._on_rivals:
            self._on_rivals()
        caller = Caller(wait=max(self._attempts.ends_at - clock.now(), 0))
        renew = partial(self._renew, handle)
        return Withheld(self._server, self._keeper, entry, rivals, grant, caller, renew)

    def _after_rivals(self, withheld: Withheld, outcome: Grant | Rejection) -> Lease | Setback:
        if isinstance(outcome, Grant):
            return self._lease_for(*outcome)
        if not outcome.starts_over:
            return Setback(outcome.error, None, late_handle=withheld.handle)
        # A release might fail too, and a new id would then wait behind this grant. The same id gets it again.
        has_own_id = not self._place.is_handed_over(withheld.handle)
        if has_own_id and outcome.result == "failed" and isinstance(outcome.error, UnavailableError):
            return self._after_error(outcome.error)
        return Setback(outcome.error, START_OVER, id_is_spent=True, late_handle=withheld.handle)

    def _after_late_grant(self, handle: str) -> Setback:
        why = f"acquire {self._key!r}: the grant arrived too late. Use a longer ttl"
        setback = self._after_error(UnavailableError(why, key=self._key))
        return setback._replace(id_is_spent=True, late_handle=handle)

    def _after_error(self, error: Exception) -> Setback:
        server = self._server
        if isinstance(error, UnavailableError):
            if self.abort.is_set():  # The abort has interrupted the request, which is no outage.
                return Setback(AbortedError(), None)
            if not self._retries:
                return Setback(error, None)
            server.note_failed_acquire(self._attempts.sent_at)
        elif isinstance(error, LockHeldError):
            self._warning = None  # The store has responded, so any outage is over.
            if self._shortcut and self._shortcut.unless():
                self._attempts.prolong(self._whole_wait)
            if self.wait:
                self._attempts.prolong(self.wait + server.last_pause.owed(self._began, clock.now()))

        retry = self._attempts.after(_response_of(error), clock.now(), server.reached, server.failing_since)
        return SEND if retry is IMMEDIATELY else Setback(error, retry)

    def _lease_for(
        self, since: float, grant: dict[str, Any], shared_grant: SharedGrant | None = None
    ) -> Lease | Setback:
        assert self._entry
        spec = self._spec
        try:
            return Lease(
                self._server,
                self._keeper,
                self._entry,
                grant,
                since,
                spec.max_hold,
                auto_renew=spec.auto_renew,
                label=str(self._fields["label"]),
                once=bool(spec.every_ms),
                guards_rows=spec.guards_rows,
                owner=self._owner,
                is_stranger=spec.is_stranger,
                shared_grant=shared_grant,
                is_heir=self._place.is_handed_over(grant["handle"]),
            )
        except RuntimeError as no_thread:  # for the lease's timers
            return Setback(no_thread, None)

    # Acquiring without a thread

    def operation(self) -> Operation[Lease]:
        """Return the asyncio form of acquire, which normally needs no worker thread."""
        return Operation(self._server, self._steps())

    def _steps(self) -> Steps[Lease]:
        """Yield requests while the lock is held by others. Then let acquire continue from _next."""
        self._follow_hand_over()
        while self._next is SEND and self._may_send_now():
            wait = self._next_wait()
            turn = self._long_wait_turn() if wait else self._try_turn(urgent=False)
            timeout = wait + self._timeout()
            body = self._acquire_body(wait)
            outcome = yield Request("acquire", self._key, body, timeout, self._header(), turn, self.abort)

            if outcome is None:
                self._attempts.not_sent()
                break
            self._next = self._follow(outcome)

        # After a grant, or a rejection that ends the wait, acquire has nothing more to send.
        is_rejected = isinstance(self._next, Setback) and isinstance(self._next.error, LockHeldError)
        if isinstance(self._next, Lease) or is_rejected:
            # If the client is closed, acquire sends a release, which blocks.
            return Finish(self.acquire, may_block=self._observer_may_block() or self._keeper.closed)
        return Finish(self.acquire, may_block=True, give_up=self._fail_without_thread)

    def _may_send_now(self) -> bool:
        # If the previous waiter failed, _acquire must decide whether this one fails with the same error.
        has_turn = self._place.turn.came and not self._place.turn.failure_ahead
        if self.wait and not has_turn:  # A try-lock skips the queue.
            return False
        if self._place.inherited:  # It has come just now, and _acquire takes it up.
            return False
        return not self._keeper.closed

    def _fail_without_thread(self, no_thread: RuntimeError) -> NoReturn:
        if self._keeper.closed:  # close withdraws the claim.
            raise self._closed_error()

        self.withdraw()
        raise AbortedError if self.abort.is_set() else no_thread

    def _observer_may_block(self) -> bool:
        return self.events is not None and self.events.may_block

    # Acquiring in a thread

    def acquire(self, urgent: bool = False) -> Lease:
        """Wait for the lock, and return its lease.

        This process limits its concurrent try-lock requests (those that don't wait in the server). With
        urgent, this claim's requests go ahead of others that are queued for that limit. A multi-key lock sets
        urgent once it holds some of its keys.
        """
        if not self.events:
            return self._acquire_unless_closed(urgent)

        with self.events:
            lease = self._acquire_unless_closed(urgent)
            report_grant(lease, self.events)
            return lease

    def _acquire_unless_closed(self, urgent: bool) -> Lease:
        self._keeper.waits.add(self)
        try:
            self._keeper.warnings.expect()
            lease = self._next if isinstance(self._next, Lease) else None
            may_be_stored = self._attempts.last_wait is not None
            if lease is None:
                # Call _acquire for a stored claim even after a close, because it withdraws the claim.
                must_run = may_be_stored or not self._keeper.closed
                if must_run:
                    lease = self._acquire_unless_deadlocked(urgent)
        except (AbortedError, PawlError) as error:
            # The address may be wrong, so pass the error to the next waiter: see _acquire.
            if isinstance(error, UnavailableError) and not self._server.reached:
                self._place.turn.leave(error)

            if not self._keeper.closed:
                raise
            lease = None  # The close has caused the error, so report the close below.
        finally:
            # Leave the local queue only after any withdrawal, because leaving lets the next waiter send. If
            # that waiter was cancelled together with this one, it then has time to notice, and sends no
            # needless request.
            self._end_wait()

        if lease and not self._keeper.closed:
            return lease

        if lease:  # The client was closed during the grant, and may have missed this lease.
            turn_away(lease)
        raise self._closed_error()

    def _end_wait(self) -> None:
        if self._place.leave():
            self._release_inherited()
        self._keeper.waits.discard(self)

    def _acquire_unless_deadlocked(self, urgent: bool) -> Lease:
        can_deadlock = self.wait and task_leases.blocks_a_loop()
        if not can_deadlock:
            return self._acquire(urgent)

        name = self._server.store, self._key
        try:
            with task_leases.abort_on_deadlock(name, self._spec.size, self.abort):
                return self._acquire(urgent)
        except AbortedError as aborted:
            raise self.abort.error or aborted from None

    def _acquire(self, urgent: bool) -> Lease:
        if self.wait:
            self._place.wait(self._attempts.ends_at, self.abort)

        failure = self._place.turn.failure_ahead
        if failure and self._attempts.shares_failure(clock.now(), self._server.reached):
            raise UnavailableError(failure, key=self._key)

        try:
            self._follow_hand_over()
            return self._send_until_granted(urgent)
        except BlockedError as error:
            # Don't raise a LockHeldError, which the caller would take as proof that the job has run.
            raise UnavailableError(str(error), key=self._key) from None
        except OverdueError as error:
            raise _explain_overdue(error, self._spec) from None
        except UnavailableError:  # The outcome is unknown, so the store may have the claim.
            self._withdraw_later()
            raise
        except PawlError:  # The request was rejected, or Client.close withdraws the claim.
            raise
        except BaseException:  # includes KeyboardInterrupt, and a task queue's time limit exception
            self._withdraw_later()
            self.withdraw()
            raise

    def _send_until_granted(self, urgent: bool) -> Lease:
        while not isinstance(self._next, Lease):
            if isinstance(self._next, Withheld):
                self._next = self._after_rivals(self._next, self._next.outwait(self.abort))
                continue

            if self._next is not SEND:
                self._pause_or_raise()
            if self.abort.is_set() or self._keeper.closed:
                raise AbortedError

            try:
                self._next = self._follow(self._attempt_in_turn(urgent))
            except PawlError as error:
                self._next = self._follow(error)
        return self._next

    def _pause_or_raise(self) -> None:
        """Raise the error in _next if it is final. Otherwise pause before the next request."""
        assert isinstance(self._next, Setback)
        error, retry, id_is_spent, late_handle = self._next
        self._next = SEND
        assert error

        if late_handle:
            self._release_late_grant(late_handle)
        if id_is_spent:
            # A release that is delayed in the network must not release the next attempt's lock. The id
            # changes only now, so that a withdrawal before this point ends the late grant.
            self._id = os.urandom(16).hex()

        if isinstance(error, UnavailableError):
            self._note_failure(error, retry)
        if retry is None:
            try:
                raise error
            finally:
                del error  # Its traceback has this frame. The cycle would keep the caller's variables alive.

        self.abort.wait(min(retry.backoff * random.uniform(0.5, 1), retry.limit))

    def _note_failure(self, error: UnavailableError, retry: Retry | None) -> None:
        sequel: Sequel = "retries"
        if retry and retry.is_outage:
            sequel = "waits"
        elif retry is None and self._retries:  # Otherwise its multi continues with another claim.
            sequel = "gives_up"

        sent = max(self._attempts.sent_at, self._began)  # It may have failed before its first request.
        self._warning = self._warning or OutageWarning(self._server, self._key)
        self._warning.note_failure(error, sent, self._attempts.last_wait or 0, sequel)

    def _attempt_in_turn(self, urgent: bool) -> dict[str, Any]:
        """Send one request, within this process's limits on concurrent requests.

        Each limit works like a semaphore, and a Turn is one permit. The claim holds the permit for one
        request, not for its whole wait, so that waiters for a contended key can't starve other keys.
        """
        server_was_reached = self._server.reached
        timeout = self._timeout()

        if wait := self._next_wait():
            with self._long_wait_turn() as turn:
                if turn.wait(0):
                    return self._attempt(min(wait, ctrl_c.longest_wait()), timeout)

            # This process has reached its limit on long polls. Send the claim's first request with a wait of
            # 0 (below), because the key may be free. Send later requests with SHORT_WAIT, because a wait of 0
            # would cost the claim its place in the store's queue.
            may_be_queued_in_store = self._attempts.last_wait is not None and server_was_reached
            if may_be_queued_in_store:
                with self._short_wait_turn() as turn:
                    if turn.wait(self._attempts.ends_at - clock.now(), self.abort):
                        return self._attempt(SHORT_WAIT, timeout)

        with self._try_turn(urgent) as turn:
            turn.wait_for_answers(f"acquire {self._key!r}", timeout, self.abort)
            return self._attempt(0, timeout)

    def _attempt(self, wait: float, timeout: float) -> dict[str, Any]:
        body = self._acquire_body(wait)
        return self._server.send(
            "acquire", self._key, body, wait + timeout, self.abort, header=self._header()
        )

    # Requests

    def _header(self) -> str:
        """Return the header of the next acquire request."""
        return HAND_OVER if self._place.ask_for_block() else SINGLE_USE

    def _renew(self, handle: str, timeout: float, native: bool) -> dict[str, Any]:
        abort = None if native else self.abort
        return self._server.send(
            "renew", self._key, {"handle": handle}, timeout, abort, header="", native=native
        )

    def _next_wait(self) -> float:
        """Return for how long the next request may wait for the lock in the server."""
        return min(self._attempts.may_wait(clock.now(), self._server.reached), self._longest_poll)

    def _timeout(self) -> float:
        return FIRST_TIMEOUT if self._server.private and not self._server.reached else self._response_timeout

    def _long_wait_turn(self) -> Turn:
        return Turn((self._server.store, "long wait"), long_waits(self._request_limit))

    def _short_wait_turn(self) -> Turn:
        return Turn((self._server.store, "short wait"), min(self._request_limit, MAX_SHORT_WAITS))

    def _try_turn(self, urgent: bool) -> Turn:
        return Turn((self._server.store, "try"), self._request_limit, urgent=urgent)

    def _body(self, wait: float) -> dict[str, object]:
        return {**self._fields, "id": self._id, "wait_ms": math.ceil(wait * 1000)}

    def _acquire_body(self, wait: float) -> dict[str, object]:
        """Return the next request. Call it just before sending, because the lease counts from now."""
        body = self._body(wait)
        now = clock.now()
        if (late := self._attempts.lateness(now, self._spec.since_due())) is not None:
            body["late_ms"] = math.floor(late * 1000)
        self._attempts.sending(now, wait)
        return body

    # Giving up

    def _closed_error(self) -> PawlError:
        return PawlError(f"acquire {self._key!r}: the client is closed", key=self._key)

    def _is_forked(self) -> bool:
        """Report whether this is a forked child's copy of the claim."""
        return os.getpid() != self._keeper.pid

    def abandon(self) -> None:
        """Undo what is left of acquire, because its caller gets an exception instead of the lease.

        A signal handler can raise after the grant, and also in acquire's own clean-up.
        """
        if self._is_forked():
            return

        if self in self._keeper.waits:
            self._end_wait()
        if isinstance(self._next, Lease):
            give_back(self._next)

    def withdraw(self) -> None:
        """Remove the claim from the store's queue, and release its lock if it was granted."""
        if self._is_forked():  # The claim, and any lock that it gets, belongs to the parent.
            return

        if self._entry:
            self._keeper.holdings.remove(self._entry)
        self._place.turn.refuse_inheritance()
        self._release_inherited()

        if self._attempts.last_wait is None:  # Nothing was sent.
            return
        try:
            self._server.send_last("withdraw", self._key, self._body(0))
        except UnavailableError as error:
            self._note_failed_withdrawal(error)
        except PawlError:
            pass

    def _note_failed_withdrawal(self, error: UnavailableError) -> None:
        """Count it as a failed acquire. A caller that cancels its wait meets an outage only here."""
        if not self._keeper.closed:
            OutageWarning(self._server, self._key).note_failure(error, clock.now(), 0, "gives_up")

    def _release_inherited(self) -> None:
        """Release the grant of a hand-over, if one has come."""
        shared = self._place.inherited
        if not shared or self._is_forked():
            return

        shared.end()
        with suppress(PawlError):
            self._server.send_last("release", self._key, {"handle": shared.handle})

    def _release_inherited_soon(self) -> None:
        try:
            workers.start(self._release_inherited)
        except RuntimeError:  # No thread could be started. Blocking the loop is better than a locked key.
            self._release_inherited()

    def _withdraw_later(self) -> None:
        """Withdraw the claim in the background: after a second, and again once its last request has expired.

        A proxy can hide the client's disconnect from the server. The server then keeps running the abandoned
        request, and may queue or grant the claim after the first withdrawal.
        """
        turn = Turn((self._server.store, "late withdrawal"), MAX_LATE_WITHDRAWALS)

        # The thread must not refer to this claim, which keeps its caller's error and variables alive.
        send = partial(self._server.send, "withdraw", self._key, self._body(0), self._response_timeout)
        pauses = 1, self._longest_poll + self._response_timeout
        pid = self._keeper.pid

        def repeat() -> None:
            with turn:
                for pause in pauses:
                    time.sleep(pause)
                    if os.getpid() == pid:  # A greenlet survives a fork.
                        with suppress(PawlError):
                            send()

        if (
            self._attempts.last_wait is not None  # A request was sent.
            and not self._keeper.closed  # A closed client would reject the withdrawal.
            and turn.wait(0)  # MAX_LATE_WITHDRAWALS is not reached.
        ):
            with suppress(RuntimeError):
                threading.Thread(target=repeat, name="pawl withdrawal", daemon=True).start()
                return

        turn.leave()  # No withdrawal was started, so a stored claim expires after its TTL.

    def _release_late_grant(self, handle: str) -> None:
        body: dict[str, object] = {"handle": handle, "retry": True}  # No job has run under this grant.
        with suppress(PawlError):
            self._server.send("release", self._key, body, self._response_timeout)


def _is_too_late(grant: Grant) -> bool:
    """Report whether less than a third of the lease is left for its first renewal."""
    return clock.now() >= grant.since + usable(grant.fields["left_ms"]) * 2 / 3


def _response_of(error: Exception) -> Response:
    if isinstance(error, LockHeldError):
        return "blocked" if isinstance(error, BlockedError) else "held"
    if isinstance(error, UnavailableError):
        return "paused" if is_pause(error) else "unavailable"
    return "denied" if isinstance(error, PawlError) and is_denial(error) else "refused"


def _explain_overdue(overdue: OverdueError, spec: Spec) -> PawlError:
    """Return the error of a skip behind a run that has outlasted its period."""
    who = (overdue.holder and overdue.holder.label) or "another client"
    error: LockHeldError | OverrunError
    if overdue.age < spec.max_hold < math.inf:  # The caller allows runs to take that long.
        error = LockHeldError(
            f"acquire {spec.key!r}: held by {who}. The job has already started, and may still be running"
        )
    else:
        error = OverrunError(
            f"acquire {spec.key!r}: the run that {who} started {overdue.age:.0f} s ago "
            "has not finished, and its period is over, so this run is skipped. "
            "Stop that run if it hangs. If runs may take that long, set max_hold above the longest one"
        )
    error.key = spec.key
    error.holder = overdue.holder
    return error
