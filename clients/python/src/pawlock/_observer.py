"""The callbacks that a user can give to a client."""

import inspect

from ._errors import LockLostError, PawlError
from ._hold.lease import Lease
from ._observe.events import Reporter


class Observer:
    """Receives a client's lock events. Subclass it, and override the methods that you need.

    For example::

        class Pager(pawlock.Observer):
            def lost(self, lease, reason, error):
                log.error("lost %s: %s", lease.key, reason)

        client = pawlock.Client("redis://localhost:6379", observer=Pager())

    Methods may run concurrently in any thread, with a copy of the acquiring caller's context variables. They
    must return quickly, and must not call the client or the lease. An exception does not affect the lock,
    and the first from each method is logged. Durations are seconds.
    """

    _never_blocks = False  # If true, the thread that reads all responses may call the methods directly.

    def acquiring(self, key: str) -> None:
        """An acquire or a resume has started. One call to acquired or not_acquired follows."""

    def acquired(self, lease: Lease, waited: float) -> None:
        """The lock was granted. One call to lost or released follows."""

    def not_acquired(self, key: str, waited: float, result: str, error: BaseException) -> None:
        """The acquire failed. result is "busy" (held, with wait=0), "timeout", "canceled" or "error"."""

    def renewed(self, lease: Lease, took: float, left: float) -> None:
        """A renewal succeeded `left` seconds before the lease would have expired."""

    def renew_failed(self, lease: Lease, left: float, error: PawlError) -> None:
        """A renewal failed. Unless another succeeds, the lease expires after `left`."""

    def lost(self, lease: Lease, reason: str, error: LockLostError) -> None:
        """The lease was lost, or its release found the lock gone. lease.lost is already set.

        reason is "expired", "stolen", "forced", "deleted", "max-hold" or "closed".
        """

    def released(self, lease: Lease, held: float, error: BaseException | None) -> None:
        """The lease was released or detached. With an error, the key may stay locked for its TTL."""


def reporter_for(observer: Observer | None) -> Reporter | None:
    if observer is None:
        return None
    if not isinstance(observer, Observer):
        raise TypeError(f"observer is {observer!r}: give an instance of a pawlock.Observer subclass")
    for name, _ in inspect.getmembers(Observer, inspect.isfunction):
        if inspect.iscoroutinefunction(getattr(observer, name)):
            raise TypeError(f"observer.{name} is async, and would never run: define it with def")
    return Reporter(observer, may_block=observer._never_blocks is not True)  # A mock has any attribute.


def store_metrics_of(observer: Observer | None) -> object:
    """Return the StoreMetrics of a PrometheusObserver, or None."""
    return getattr(observer, "__dict__", {}).get("_store_metrics")  # A mock has any attribute.
