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
    """A lock that you can use in `with`, in `async with`, or as a decorator. Get one from a Client.

    Threads and tasks can share it, because each block gets its own lease. It is not reentrant. If they
    share it through an ExitStack, exit each block in the thread or task that entered it, innermost first.
    """

    def __init__(self, key: str, kind: Kind, wait: float) -> None:
        super().__init__()
        self._key, self._kind, self._wait = key, kind, wait

    def acquire(self) -> Lease:
        """Block until the lock is granted, and return a lease that you must release.

        Raises:
            LockHeldError: The wait timed out.
            DeadlockError: An enclosing block already holds the lock.
            UnavailableError: The server or store is unavailable.
            PawlError: The request can't succeed, for example because of bad credentials or a closed client.
        """
        self._refuse_deadlock()
        return self._kind.claim(self._key, self._wait, Abort()).acquire()

    async def acquire_async(self) -> Lease:
        """Like acquire, but does not block the event loop.

        Losing the lock cancels your task only inside an `async with` block.
        """
        self._refuse_deadlock()
        claim = self._kind.claim(self._key, self._wait, Abort())
        return await _tasks.acquire(claim, claim.acquire)

    def locked(self) -> bool:
        """Return whether the key's current holders, including this process, would block this lock.

        It queries the store, and the result may be out of date by the time you use it. To acquire the lock
        only if it is free, use wait=0.
        """
        holders = self._kind.holders(self._key)
        taken: int = sum(h.get("weight", 1) for h in holders)
        return taken >= self._kind.shares or not all(h["shared"] for h in holders)

    async def locked_async(self) -> bool:
        """Like locked, but does not block the event loop."""
        return await _tasks.ask(self.locked)

    def __call__(self, function: F) -> F:
        """Decorate a regular or async function, so that each call holds the lock.

        The key can refer to the function's parameters in str.format syntax: "invoice/{order.id}". The
        function gets its lease from current_lease().
        """

        def with_key(key: str) -> Lock:
            return Lock(key, self._kind, self._wait)

        return cast(F, _decorator.decorate(function, self._key, with_key))

    def _refuse_deadlock(self) -> None:
        if self._wait:
            _nesting.refuse_deadlock(self._kind.server.store, self._key, self._kind.shares)
