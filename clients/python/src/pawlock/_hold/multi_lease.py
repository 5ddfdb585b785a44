"""The leases of a multi, which are checked, renewed and released together."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, suppress
from functools import partial
from types import FrameType

from .._aio.tasks import ReleasePlan
from .._callers.task_leases import Owner
from .._errors import LockLostError, PawlError, UnavailableError
from .._runtime import clock, fanout
from .held import Held, give_back
from .lease import Lease
from .lost_event import LostEvent


class MultiLease(Held):
    """The leases of a Multi. Get one with leases[key], or iterate over them in key order.

    The `lost` event is set when any lease is lost. The others stay held until you release them.
    """

    def __init__(self, leases: list[Lease], key_of_rows: str | None) -> None:
        super().__init__(", ".join(repr(lease.key) for lease in leases), key_of_rows)
        self._leases = {lease.key: lease for lease in leases}
        self.lost = LostEvent(self._loss)
        self._watch(self.lost.set)

    def __getitem__(self, key: str) -> Lease:
        return self._leases[key]

    def __iter__(self) -> Iterator[Lease]:
        return iter(self._leases.values())

    def check(self) -> None:
        """Raise LockLostError if any lease was lost or released."""
        for lease in self:
            lease.check()

    def renew(self) -> None:
        """Restart each lock's TTL. Raise LockLostError if any lease was lost or released.

        All requests share one timeout, which is based on the shortest lease and leaves time to retry. After
        any other error, it renews the remaining locks within that timeout, and then raises the first error.
        """
        self.check()
        renewals = {lease: lease._plan_renewal() for lease in self}
        give_up = clock.now() + min(renewal.timeout for renewal in renewals.values())
        failures: list[PawlError] = []

        def renew(lease: Lease) -> None:
            if (left := give_up - clock.now()) <= 0:
                why = f"renew {lease.key!r}: the other locks of the multi took too long. Try again"
                failures.append(UnavailableError(why, key=lease.key))
                return
            if error := renewals[lease].send(left):
                failures.append(error)
            lease.check()

        # Renew the earliest expiry first, so that a retry starts with the locks that this call missed.
        fanout.for_each(renew, sorted(self, key=lambda lease: renewals[lease].expires_at))

        self.check()
        if failures:
            raise failures[0]

    def allow_retry(self) -> None:
        """Call Lease.allow_retry on every lease, so that this run does not count for any once job."""
        for lease in self:
            lease.allow_retry()

    def release(self) -> None:
        """Release all locks, and then raise LockLostError if one was lost."""
        released: set[Lease] = set()

        def release_once(lease: Lease) -> None:
            if lease not in released:
                with suppress(LockLostError):  # The loss is reported below.
                    lease.release()
                released.add(lease)

        try:
            # Stop all leases before the first request. Otherwise, in an outage, one lease would expire while
            # the release of another is retried, and finished work would count as lost.
            for lease in self:
                lease._stop(to_release=True)
            fanout.for_each(release_once, reversed(self._leases.values()))
        except BaseException:  # A signal handler has raised.
            with ExitStack() as releases:  # It runs all its callbacks, even if another signal interrupts one.
                for lease in self:
                    releases.callback(release_once, lease)
            raise

        if why := self._loss():
            raise LockLostError(why, key=self._lost_key())

    def _loss(self) -> str:
        return next(filter(None, (lease._loss() for lease in self)), "")

    def _lost_key(self) -> str | None:
        return next((lease.key for lease in self if lease._lost_key() is not None), None)

    def _watch(self, on_loss: Callable[[], None]) -> None:
        for lease in self:
            lease._watch(on_loss)

    def _note_block(self, caller: FrameType) -> None:
        for lease in self:
            lease._note_block(caller)

    def _is_in_block(self) -> bool:
        return any(lease._is_in_block() for lease in self)

    def _release_if_skipped(self, exit_method: object, forget: Callable[[], None] = lambda: None) -> None:
        for lease in self:
            lease._release_if_skipped(exit_method, forget)

    def _plan_release(self) -> ReleasePlan:
        plans = [lease._plan_release() for lease in self]
        return ReleasePlan(any(plan.blocks_loop for plan in plans), operation=None)


def gather(
    leases: Iterable[Lease],
    key_of_rows: str | None,
    owner: Owner | None,
    on_success: Callable[[list[Lease]], None] | None,
) -> MultiLease:
    """Combine the leases that an iterator acquires one by one. After any error, release them all.

    It raises LockLostError if a lease is lost before the last one is granted. After success, owner is the
    task that holds them, and on_success is called with them.
    """
    held: list[Lease] = []
    lost: list[Lease] = []
    try:
        for lease in leases:
            held.append(lease)
            # Checking all leases after each key would take quadratic time. Check only those that have
            # reported a loss, and the oldest, whose deadline reveals a pause of this process.
            lease._watch(partial(lost.append, lease))
            for suspect in (held[0], *lost):
                suspect.check()

        combined = MultiLease(held, key_of_rows)
        combined.check()
        if owner:
            for lease in held:
                lease._set_owner(owner)
        if on_success:
            on_success(held)
        return combined
    except BaseException:
        give_back(MultiLease(held, key_of_rows))
        raise
