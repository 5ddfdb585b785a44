"""A lock as a context manager."""

import asyncio
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from types import FrameType, TracebackType
from typing import Any, TypeVar, cast

from . import _decorator, _tasks
from ._claim import Claim
from ._lease import Lease

T = TypeVar("T")
F = TypeVar("F", bound=Callable[..., Any])


class Lock:
    """A lock for `with` and `async with`, and a decorator. Only a Client makes one.

    Threads and tasks may share it: each block gets a lease of its own. It is not reentrant.
    With an ExitStack, leave a shared lock in the thread or task that entered it, innermost first.
    """

    def __init__(
        self, key: str, claim: Callable[[str], Claim], locked: Callable[[str], bool], wait: float
    ) -> None:
        self._key, self._claim, self._locked, self._wait = key, claim, locked, wait
        self._threads: list[tuple[FrameType, object, Lease]] = []
        self._tasks: list[tuple[FrameType, object, _tasks.Block]] = []

    def acquire(self) -> Lease:
        """Block until the lock is granted, or raise LockHeldError after the wait. You release the lease."""
        return self._claim(self._key).acquire(self._wait)

    async def acquire_async(self) -> Lease:
        """Do what acquire does, without blocking the event loop. Only `async with` cancels on a loss."""
        return await _tasks.acquire(self._claim(self._key), self._wait)

    def locked(self) -> bool:
        """Ask the store whether the holders of the key leave no room for this lock, whoever they are.

        The answer may be out of date when you get it. To take the lock if it is free, use wait=0.
        """
        return self._locked(self._key)

    async def locked_async(self) -> bool:
        """Do what locked does, without blocking the event loop."""
        return await _tasks.ask(self.locked)

    def __call__(self, function: F) -> F:
        """Hold the lock during each call of a plain or async function.

        Here the key may name parameters of the function, as str.format does: "invoice/{order.id}".
        """

        def with_key(key: str) -> Lock:
            return Lock(key, self._claim, self._locked, self._wait)

        return cast(F, _decorator.decorate(function, self._key, with_key))

    def __enter__(self) -> Lease:
        lease = self.acquire()
        self._threads.append((sys._getframe(1), _owner(), lease))
        return lease

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        _leave(self._threads, sys._getframe(1)).__exit__(kind, error, trace)

    async def __aenter__(self) -> Lease:
        caller = sys._getframe(1)
        block = _tasks.Block(caller)
        lease = await self.acquire_async()
        await block.enter(lease, unused=True)
        self._tasks.append((caller, _owner(), block))
        return lease

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await _leave(self._tasks, sys._getframe(1)).leave(error)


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
