"""A lock as a context manager."""

import asyncio
import threading
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from types import TracebackType
from typing import TypeVar

from . import _tasks
from ._claim import Claim
from ._errors import LockLostError
from ._lease import Lease

T = TypeVar("T")


class Lock:
    """A lock for `with` and `async with`. Only a Client makes one.

    Threads and tasks may share it: each block gets a lease of its own. It is not reentrant.
    """

    def __init__(self, claim: Callable[[], Claim], wait: float) -> None:
        self._claim, self._wait = claim, wait
        self._threads: list[tuple[object, Lease]] = []
        self._tasks: list[tuple[object, AbstractAsyncContextManager[Lease]]] = []

    def acquire(self) -> Lease:
        """Block until the lock is granted, or raise LockHeldError after the wait. You release the lease."""
        return self._claim().acquire(self._wait)

    def __enter__(self) -> Lease:
        lease = self.acquire()
        self._threads.append((threading.get_ident(), lease))
        return lease

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        try:
            _leave(self._threads, threading.get_ident()).release()
        except LockLostError:
            if error is None or isinstance(error, Exception):  # SystemExit and KeyboardInterrupt pass
                raise

    async def __aenter__(self) -> Lease:
        block = _tasks.hold(self._claim(), self._wait)
        lease = await block.__aenter__()
        self._tasks.append((asyncio.current_task(), block))
        return lease

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await _leave(self._tasks, asyncio.current_task()).__aexit__(kind, error, trace)


def _leave(blocks: list[tuple[object, T]], owner: object) -> T:
    """Remove the innermost block of owner. Frameworks may enter in one thread and leave in another."""
    entered = blocks.copy()
    own = [block for block in entered if block[0] == owner]
    if not own and len(entered) != 1:
        raise RuntimeError("leave a shared lock in the thread or task that entered it")
    block = (own or entered)[-1]
    blocks.remove(block)
    return block[1]
