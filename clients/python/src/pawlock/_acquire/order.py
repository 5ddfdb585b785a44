"""One lock in one call of acquire."""

import math
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from types import FrameType

from .._callers import nesting, task_leases
from .._observe.events import AcquireEvents
from .._requests.turns import Abort
from .._runtime import clock, hosts
from .._values import Holder
from .claim import Claim
from .spec import Spec

_NOT_NESTED = nullcontext()


def refuse_open_transaction(spec: Spec) -> None:
    """Raise RuntimeError if a Django transaction is open, and would commit after the lock's release."""
    if spec.guards_rows:
        hosts.refuse_open_transaction(spec.key)


def refuse_coroutine(specs: list[Spec], caller: FrameType, advice: str) -> None:
    """Raise RuntimeError if a blocking acquire could freeze the event loop of the coroutine in caller."""
    if not task_leases.is_asyncio_coroutine(caller):
        return
    for spec in specs:
        if spec.wait:
            raise RuntimeError(
                f"acquire {spec.key!r}: waiting in a coroutine would block its event loop. {advice}"
            )


class Order:
    """Checks that the caller would not wait for itself, and creates the claims. A multi may need several.

    A nested read lock only tries, but outlasts an outage like a waiter.
    """

    __slots__ = ("_began", "_enclosing", "_latest", "_wait", "abort", "spec")

    def __init__(self, spec: Spec, wait: float, began: float, abort: Abort, blocking: bool) -> None:
        """blocking says whether the caller is a thread, whose wait would block its event loop."""
        self.spec = spec
        self.abort = abort
        self._wait = wait
        self._began = began
        self._latest: Claim | None = None  # A multi has released the leases of the claims before it.
        self._enclosing = _check_nesting(spec, blocking) if wait else None

    def only_claim(self) -> Claim:
        """Create the claim of a single lock, which has the whole wait and belongs to the calling task."""
        wait = 0 if self._enclosing else self._wait
        events = self.spec.session.events(self.spec.key, wait)
        owner = task_leases.current_owner(self.abort)
        return Claim(self.spec, wait, self._wait, self.abort, self._began, events, owner, is_alone=True)

    def events(self) -> AcquireEvents | None:
        """Return what reports a wait that begins now."""
        return self.spec.session.events(self.spec.key, 0 if self._enclosing else self._left())

    def claim(
        self,
        events: AcquireEvents | None,
        *,
        limit: float = math.inf,
        outage_wait: float = 0,
        retries: bool = True,
        on_rivals: Callable[[], None] | None = None,
    ) -> Claim:
        """Create a claim for a multi. It waits for the rest of the wait, but at most for limit."""
        wait = min(self._left(), limit)
        outage_wait = max(wait, outage_wait)
        wait = 0 if self._enclosing else wait
        claim = Claim(self.spec, wait, outage_wait, self.abort, clock.now(), events, None, retries, on_rivals)
        self._latest = claim
        return claim

    def abandon(self) -> None:
        """Call Claim.abandon for a multi."""
        if self._latest:
            self._latest.abandon()

    def explaining(self) -> AbstractContextManager[None]:
        """Explain the failed try of a nested read lock."""
        return nesting.refusing_to_wait(self.spec.key, self._enclosing) if self._enclosing else _NOT_NESTED

    def _left(self) -> float:
        now = clock.now()
        paused = self.spec.session.server.last_pause.owed(self._began, now) if self._wait else 0
        return max(self._began + self._wait + paused - now, 0)


def _check_nesting(spec: Spec, blocking: bool) -> Holder | None:
    """Raise DeadlockError if the caller would wait for itself, or LockHeldError if for its event loop.

    For a nested read lock, which only might, return the enclosing holder.
    """
    store = spec.session.server.store
    enclosing = nesting.refuse_deadlock(store, spec.key, spec.size)
    if blocking:
        task_leases.refuse_deadlock((store, spec.key), spec.size)
    return enclosing if spec.shared else None
