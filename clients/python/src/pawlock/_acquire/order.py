"""One lock in one call of acquire."""

import math
from contextlib import AbstractContextManager, nullcontext

from .._callers import nesting, task_leases
from .._observe.events import AcquireEvents
from .._requests.turns import Abort
from .._runtime import clock, hosts
from .._values import Holder
from .claim import Claim
from .spec import Spec

_NOT_NESTED = nullcontext()


def refuse_open_transaction(spec: Spec) -> None:
    if spec.guards_rows:
        hosts.refuse_open_transaction(spec.key)


class Order:
    """Checks that the caller would not wait for itself, and creates the claims. A multi may need several.

    A nested read lock only tries, but outlasts an outage like a waiter.
    """

    __slots__ = ("_enclosing", "_ends_at", "abort", "spec")

    def __init__(self, spec: Spec, wait: float, abort: Abort, blocking: bool) -> None:
        self.spec, self.abort = spec, abort
        self._enclosing = _check_nesting(spec, blocking) if wait else None
        self._ends_at = clock.now() + wait

    def events(self) -> AcquireEvents | None:
        """Return what reports a wait that begins now."""
        return self.spec.session.events(self.spec.key, 0 if self._enclosing else self._left())

    def claim(
        self,
        events: AcquireEvents | None,
        *,
        owner: task_leases.Owner | None = None,
        limit: float = math.inf,
        outage_wait: float = 0,
        retries: bool = True,
    ) -> Claim:
        """Create a claim that waits for the rest of the wait, but at most for limit."""
        wait = min(self._left(), limit)
        outage_wait = max(wait, outage_wait)
        wait = 0 if self._enclosing else wait
        return Claim(self.spec, wait, outage_wait, self.abort, events, owner, retries)

    def explaining(self) -> AbstractContextManager[None]:
        """Turn the failed try of a nested read lock into DeadlockError."""
        return nesting.refusing_to_wait(self.spec.key, self._enclosing) if self._enclosing else _NOT_NESTED

    def _left(self) -> float:
        return max(self._ends_at - clock.now(), 0)


def _check_nesting(spec: Spec, blocking: bool) -> Holder | None:
    """Raise DeadlockError if the caller would wait for itself.

    For a nested read lock, which only might, return the enclosing holder.
    """
    store, shares = spec.session.server.store, spec.shares
    enclosing = nesting.refuse_deadlock(store, spec.key, shares)
    if blocking:
        task_leases.refuse_deadlock((store, spec.key), shares)
    return enclosing if spec.shared else None
