"""A lock as a context manager."""

import asyncio
import sys
import threading
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, suppress
from types import FrameType, TracebackType
from typing import TypeVar

from . import _tasks
from ._claim import Claim
from ._errors import LockLostError
from ._lease import Lease

T = TypeVar("T")


class Lock:
    """A lock for `with` and `async with`. Only a Client makes one.

    Threads and tasks may share it: each block gets a lease of its own. It is not reentrant.
    With an ExitStack, leave a shared lock in the thread or task that entered it, innermost first.
    """

    def __init__(self, claim: Callable[[], Claim], wait: float) -> None:
        self._claim, self._wait = claim, wait
        self._threads: list[tuple[FrameType, object, Lease]] = []
        self._tasks: list[tuple[FrameType, object, AbstractAsyncContextManager[Lease]]] = []

    def acquire(self) -> Lease:
        """Block until the lock is granted, or raise LockHeldError after the wait. You release the lease."""
        return self._claim().acquire(self._wait)

    def __enter__(self) -> Lease:
        lease = self.acquire()
        self._threads.append((sys._getframe(1), _owner(), lease))
        return lease

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        try:
            _leave(self._threads, sys._getframe(1)).release()
        except LockLostError:
            if error is None or isinstance(error, Exception):  # SystemExit and KeyboardInterrupt pass
                raise

    async def __aenter__(self) -> Lease:
        block = _tasks.hold(self._claim(), self._wait)
        lease = await block.__aenter__()
        self._tasks.append((sys._getframe(1), _owner(), block))
        return lease

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await _leave(self._tasks, sys._getframe(1)).__aexit__(kind, error, trace)


def _owner() -> object:
    """Return the current task, or else the thread."""
    with suppress(RuntimeError):  # no event loop runs
        return asyncio.current_task() or threading.get_ident()
    return threading.get_ident()


def _leave(blocks: list[tuple[FrameType, object, T]], caller: FrameType) -> T:
    """Remove the block that caller leaves.

    Python does not say which block ends. Generators take turns in one thread, and frameworks may
    enter in one thread and leave in another. But a with statement enters and leaves from one
    frame. Only a helper such as ExitStack does not, and then the thread or task has to tell.
    """
    entered, owner = blocks.copy(), _owner()
    own = [block for block in entered if block[0] is caller]
    own = own or [block for block in entered if block[1] == owner]
    if not own and len(entered) != 1:
        raise RuntimeError("leave a shared lock in the thread or task that entered it")
    block = (own or entered)[-1]
    blocks.remove(block)
    return block[2]
