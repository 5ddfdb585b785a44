"""What a Lock and a Multi have in common: each with block acquires, and releases its own lease."""

import sys
from abc import ABC, abstractmethod
from types import FrameType, TracebackType
from typing import Generic, TypeVar

from . import _nesting, _tasks
from ._held import Held

T = TypeVar("T")
H = TypeVar("H", bound=Held)


class Blocks(ABC, Generic[H]):
    """The open blocks of one lock, each with the frame and the thread or task that has entered it."""

    def __init__(self) -> None:
        self._threads: list[tuple[FrameType, object, H]] = []
        self._tasks: list[tuple[FrameType, object, _tasks.Block]] = []

    @abstractmethod
    def acquire(self) -> H: ...

    @abstractmethod
    async def acquire_async(self) -> H: ...

    def __enter__(self) -> H:
        caller, lease = sys._getframe(1), self.acquire()
        self._threads.append((caller, _nesting.owner(), lease))
        lease._note_block(caller)
        return lease

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        _leave(self._threads, sys._getframe(1)).__exit__(kind, error, trace)

    async def __aenter__(self) -> H:
        caller = sys._getframe(1)
        block = _tasks.Block(caller)
        lease = await self.acquire_async()
        await block.enter(lease, unused=True)
        self._tasks.append((caller, _nesting.owner(), block))
        lease._note_block(caller)
        return lease

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await _leave(self._tasks, sys._getframe(1)).leave(error)


def _leave(blocks: list[tuple[FrameType, object, T]], caller: FrameType) -> T:
    """Remove the block that caller leaves.

    Python does not say which block ends. Generators take turns in one thread, and frameworks may
    enter in one thread and leave in another. But a with statement enters and leaves from one
    frame. Only a helper such as ExitStack does not, and then the thread or task has to tell.
    """
    entered, owner = blocks.copy(), _nesting.owner()
    own = [block for block in entered if block[0] is caller]
    own = own or [block for block in entered if block[1] == owner]
    if not own and len(entered) != 1:
        raise RuntimeError("several blocks use this lock: exit each in the thread or task that entered it")
    block = (own or entered)[-1]
    blocks.remove(block)
    return block[2]
