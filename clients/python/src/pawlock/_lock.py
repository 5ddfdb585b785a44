"""A lock as a context manager."""

from collections.abc import Callable
from typing import Any, NamedTuple, TypeVar, cast

from . import _decorator, _nesting, _tasks
from ._blocks import Blocks
from ._claim import Claim
from ._lease import Lease
from ._server import Server
from ._turns import Abort

F = TypeVar("F", bound=Callable[..., Any])


class Kind(NamedTuple):
    """A lock without its key."""

    server: Server
    shares: float  # how many may hold it at once
    claim: Callable[[str, float, Abort], Claim]  # for a key and a wait
    holders: Callable[[str], list[dict[str, Any]]]


class Lock(Blocks[Lease]):
    """A lock for `with` and `async with`, and a decorator. Only a Client makes one.

    Threads and tasks may share it: each block gets a lease of its own. It is not reentrant.
    With an ExitStack, leave a shared lock in the thread or task that entered it, innermost first.
    """

    def __init__(self, key: str, kind: Kind, wait: float) -> None:
        super().__init__()
        self._key, self._kind, self._wait = key, kind, wait

    def acquire(self) -> Lease:
        """Block until the lock is granted, or raise LockHeldError after the wait. You release the lease."""
        self._refuse_deadlock()
        return self._kind.claim(self._key, self._wait, Abort()).acquire()

    async def acquire_async(self) -> Lease:
        """Do what acquire does, without blocking the event loop. Only `async with` cancels on a loss."""
        self._refuse_deadlock()
        claim = self._kind.claim(self._key, self._wait, Abort())
        return await _tasks.acquire(claim, claim.acquire)

    def locked(self) -> bool:
        """Ask the store whether the holders of the key leave no room for this lock, whoever they are.

        The answer may be out of date when you get it. To take the lock if it is free, use wait=0.
        """
        holders = self._kind.holders(self._key)
        taken: int = sum(h.get("weight", 1) for h in holders)
        return taken >= self._kind.shares or not all(h["shared"] for h in holders)

    async def locked_async(self) -> bool:
        """Do what locked does, without blocking the event loop."""
        return await _tasks.ask(self.locked)

    def __call__(self, function: F) -> F:
        """Hold the lock during each call of a plain or async function.

        Here the key may name parameters of the function, as str.format does: "invoice/{order.id}".
        The function gets its lease from current_lease().
        """

        def with_key(key: str) -> Lock:
            return Lock(key, self._kind, self._wait)

        return cast(F, _decorator.decorate(function, self._key, with_key))

    def _refuse_deadlock(self) -> None:
        if self._wait:
            _nesting.refuse_deadlock(self._kind.server.store, self._key, self._kind.shares)
