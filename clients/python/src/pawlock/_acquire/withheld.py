"""A grant that does not fit beside the client's other leases. It does what _rules/holdings.py decides."""

import math
import os
from collections.abc import Callable
from typing import Any, NamedTuple

from .._errors import AbortedError, LockHeldError, PawlError, UnavailableError
from .._hold.holding import Holding
from .._hold.keeper import Keeper
from .._requests.responses import GoneError
from .._requests.server import Server
from .._requests.turns import Abort
from .._rules.holdings import Caller, Entry, Result, Rival, Wait
from .._rules.pace import Pace
from .._rules.term import Term
from .._runtime import clock
from .._values import Holder

# The wait polls its rivals, because a native thread can't wake a greenlet.
FIRST_POLL = 0.001
LONGEST_POLL = 0.016


class Grant(NamedTuple):
    """The fields of a grant, and the time from which its lease counts."""

    since: float
    fields: dict[str, Any]


class Rejection(NamedTuple):
    """Why the caller does not get a withheld grant."""

    error: PawlError
    starts_over: bool  # Otherwise the caller gets the error.
    result: Result | None = None  # that of the last renewal, if that is the reason


class Withheld:
    """Keeps a grant alive until its rivals are settled.

    It is no Lease yet, so neither the observer nor max_hold knows of it, and it is renewed whatever the
    lock's options. renew sends one renewal. It takes a timeout, and whether it runs in a native thread.
    """

    def __init__(
        self,
        server: Server,
        keeper: Keeper,
        entry: Entry,
        rivals: list[Rival],
        grant: Grant,
        caller: Caller,
        renew: Callable[[float, bool], dict[str, Any]],
    ) -> None:
        self.handle: str = grant.fields["handle"]
        self._keeper = keeper
        self._holdings = keeper.holdings
        self._entry = entry
        self._grant = grant
        self._send_renewal = renew
        self._verb = "resume" if caller.resumes else "acquire"

        self._wait = Wait(entry, rivals, caller, clock.now())
        self._term = Term(grant.since, grant.fields["left_ms"], math.inf)
        self._pace = Pace(grant.fields, grant.since)

        ttl = grant.fields["left_ms"] / 1000
        self._timeout = min(max(ttl / 3, 2), 5)
        holding = Holding(server, grant.fields["token"], ttl, False, self._holder, self._renew_for_rival)
        self._holdings.attach(entry, holding)

    def outwait(self, abort: Abort) -> Grant | Rejection:
        """Return the grant, newly renewed, once its work can start. After a Rejection it is not listed.

        It raises AbortedError after an abort or a close.
        """
        outcome = self._outwait(abort)
        if isinstance(outcome, Rejection):
            self._holdings.remove(self._entry)
        return outcome

    def _outwait(self, abort: Abort) -> Grant | Rejection:
        poll = FIRST_POLL
        while step := self._holdings.next(self._wait):
            if step.do == "refuse":
                return Rejection(self._held_error(step.blocker), starts_over=False)

            self._holdings.ask_soon(*step.ask)
            abort.wait(min(poll, step.longest))
            poll = min(2 * poll, LONGEST_POLL)
            self._raise_if_stopped(abort)

            if clock.now() >= self._pace.renewal_at:
                result, error = self._renew(abort)
                if result == "lost":
                    return self._decide(result, error)

        return self._decide(*self._renew(abort))

    def _renew(self, abort: Abort) -> tuple[Result, PawlError | None]:
        sent = clock.now()
        try:
            answer = self._send_renewal(self._timeout, False)
        except GoneError as gone:
            return "lost", gone
        except PawlError as error:
            self._raise_if_stopped(abort)
            self._pace.began(clock.now())
            self._pace.failed(str(error), clock.now())
            return "failed", error

        # Once it has expired, other new leases no longer wait for it, so a late response must not revive it.
        if self._term.due_loss(clock.now()) or not self._entry.is_listed:
            why = f"{self._verb} {self._entry.key!r}: the lock expired during the wait for an earlier holder"
            return "lost", UnavailableError(why, key=self._entry.key)

        self._term.extend(sent, answer["left_ms"])
        self._pace.renewed(answer, sent)
        fields = {**answer, "token": self._grant.fields["token"], "handle": self.handle}
        self._grant = Grant(sent, fields)
        return "confirmed", None

    def _decide(self, result: Result, error: PawlError | None) -> Grant | Rejection:
        verdict = self._holdings.renewed(self._wait, result)
        if verdict == "deliver":
            return self._grant
        assert error
        return Rejection(error, verdict == "start_over", result)

    def _raise_if_stopped(self, abort: Abort) -> None:
        if os.getpid() != self._keeper.pid:  # A greenlet survives a fork, but the client's timers don't.
            key = self._entry.key
            why = f"{self._verb} {key!r}: the grant belongs to process {self._keeper.pid}. Try again"
            raise PawlError(why, key=key)
        if abort.is_set() or self._keeper.closed:
            raise AbortedError

    def _held_error(self, blocker: Entry) -> LockHeldError:
        why = f"{self._verb} {blocker.key!r}: held by an earlier lease of this client"
        error = LockHeldError(why, key=blocker.key)
        error.holder = self._holdings.holder(blocker)
        return error

    # Another thread calls these two, for a later grant that has this one as a rival.

    def _holder(self) -> Holder | None:
        left = self._term.expires_at - clock.now()
        if left <= 0:
            return None
        return Holder(self._keeper.label, self._grant.fields["token"], left, self._entry.size.weight)

    def _renew_for_rival(self) -> PawlError | None:
        """Renew, and record nothing: outwait learns of a loss from its own renewal."""
        try:
            self._send_renewal(self._timeout, True)
        except PawlError as error:
            return error
        return None
