"""Leases in asyncio. Threads read the responses, so a blocked event loop keeps its locks.

Python 3.10 does not count cancellations, so a task that is cancelled and loses its lock at the same
time gets only LockLostError. A task that is limited only by asyncio.timeout is an untimed waiter.
async with and release_async may not call Lease.release, so a test can't rely on a mock of it.
"""

from __future__ import annotations

import asyncio
import math
import sys
import threading
import weakref
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext, suppress
from types import AsyncGeneratorType, FrameType
from typing import Any, NamedTuple, Protocol, TypeVar

from .._callers import generators
from .._errors import AbortedError, LockLostError, PawlError, StaleTokenError
from .._observe.events import AcquireEvents
from .._requests.turns import Abort
from .._runtime import workers
from . import threadless
from .calls import Call
from .threadless import Operation


class ReleasePlan(NamedTuple):
    """How a task releases a lease."""

    # A close() in the event loop's thread can't wait for the task, and the process may exit at the task's
    # next await, as uvicorn does after its lifespan. The release then blocks the loop, as close would have.
    blocks_loop: bool
    operation: Operation[None] | None  # the form of release that needs no worker thread, if there is one


class Holding(Protocol):
    """One lease or several."""

    lost: threading.Event

    def check(self) -> None: ...
    def allow_retry(self) -> None: ...
    def release(self) -> None: ...
    def _plan_release(self) -> ReleasePlan: ...
    def _refuse_false_success(self, error: BaseException | None) -> None: ...
    def _watch(self, on_loss: Callable[[], None]) -> None: ...


class Waiter(Protocol):
    """A claim that has sent no request yet."""

    abort: Abort
    events: AcquireEvents | None

    @property
    def wait(self) -> float: ...
    def queued(
        self, start: Callable[[], None], cancelled: Callable[[], bool]
    ) -> AbstractContextManager[None]: ...
    def leave_if_closed(self) -> PawlError | None: ...


T = TypeVar("T")
H = TypeVar("H", bound=Holding)

_UNOBSERVED = nullcontext()


class Block:
    """One `async with` block. A loss cancels the task inside it, and the exit then raises LockLostError."""

    def __init__(self, caller: FrameType) -> None:
        task = asyncio.current_task()
        if task is None:
            raise RuntimeError("async with works only inside an asyncio task")

        self._task = task
        self._loop = task.get_loop()
        self._earlier_cancellations = task.cancelling() if sys.version_info >= (3, 11) else 0

        # If the block is in an async generator, these are its frame and a weak reference to it.
        self._frame = generators.frame_around(caller)
        self._generator: Callable[[], AsyncGeneratorType[Any, Any] | None] = lambda: None

        self._inside = False
        self._cancelled: asyncio.Task[Any] | None = None  # the task that a loss has cancelled

    async def enter(self, lease: Holding, unused: bool) -> None:
        """Take over lease, and release it if entering fails. unused means that no work was done under it."""
        self._lease = lease
        try:
            if self._frame:
                self._loop.call_soon(self._find_generator)
                await asyncio.sleep(0)
            lease.check()  # The loop may have been blocked since the grant.
        except BaseException as error:
            if unused:
                lease.allow_retry()
            await self.leave(error)
            raise

        self._inside = True
        lease._watch(self._on_loss)

    async def leave(self, error: BaseException | None) -> None:
        """Release the lease, and raise LockLostError if a loss has ended the block or went unnoticed."""
        self._inside = False

        # An interrupt, such as SystemExit or a cancellation from outside, takes precedence over a loss.
        interrupt = None if isinstance(error, Exception) else error
        if self._take_back_cancellation() and isinstance(interrupt, asyncio.CancelledError):
            interrupt = None

        await release(self._lease, hurry=isinstance(interrupt, asyncio.CancelledError))
        if self._is_committing():
            return

        if isinstance(interrupt, SystemExit):
            self._lease._refuse_false_success(interrupt)
        if interrupt is None and self._lease.lost.is_set() and not isinstance(error, StaleTokenError):
            self._lease.check()

    def _is_committing(self) -> bool:
        return getattr(self._lease, "_committing", False) is True  # A test double may lack it, or mock it.

    def _find_generator(self) -> None:
        for generator in generators.awaited_by(self._task):
            if generator.ag_frame is self._frame:
                self._generator = weakref.ref(generator)  # Weak, so asyncio can close an abandoned generator.

    def _on_loss(self) -> None:
        with suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(self._cancel, self._loop.time())

    def _cancel(self, lost_at: float) -> None:
        if not self._inside or self._is_committing() or self._cancelled:  # Several leases may each be lost.
            return

        task: asyncio.Task[Any] | None = self._task
        if self._frame:
            if (generator := self._generator()) is None:
                return
            if generator.ag_await is None:
                # The generator is suspended at a yield. Nothing signals when it resumes, so poll with
                # backoff.
                pause = min(max((self._loop.time() - lost_at) / 100, 0.001), 1)
                self._loop.call_later(pause, self._cancel, lost_at)
                return
            task = next((t for t in asyncio.all_tasks() if generator in generators.awaited_by(t)), None)
        if task and task.cancel():
            self._cancelled = task

    def _take_back_cancellation(self) -> bool:
        """Undo the cancellation that the loss caused, and report whether it was the task's only one.

        Python 3.10 does not count cancellations, so there it is assumed to be the only one.
        """
        if self._cancelled is None:
            return False
        if sys.version_info >= (3, 11):
            earlier = self._earlier_cancellations if self._cancelled is self._task else 0
            return self._cancelled.uncancel() <= earlier
        return True


async def acquire(
    first: Waiter, take: Callable[[], H], operation: Callable[[], Operation[H]] | None = None
) -> H:
    """Acquire for a task, once the claim `first` gets its turn in the local queue or its wait expires.

    It runs operation if there is one and the server has a link. Otherwise it calls take in a worker thread.
    """
    granted = Call(take)
    decided = threading.Lock()  # acquired by the first call of start, or by an earlier cancellation

    def start() -> None:
        """Start the acquire without the event loop, which a caller queued behind this task may block."""
        if not decided.acquire(blocking=False):
            return
        if closed := first.leave_if_closed():
            return granted.finish(closed)
        try:
            threadless.start(granted, operation() if operation else None)
        except RuntimeError as error:
            granted.finish(error)

    def give_back() -> None:
        with suppress(AbortedError, PawlError):
            lease = granted.result()
            lease.allow_retry()
            lease.release()

    try:
        with first.events or _UNOBSERVED, first.queued(start, granted.future.cancelled):
            needs_timer = first.wait < math.inf and not decided.locked()
            timer = asyncio.get_running_loop().call_later(first.wait, start) if needs_timer else None
            try:
                return await granted.future
            except asyncio.CancelledError:
                if not decided.acquire(blocking=False):
                    first.abort.set()
                    await clean_up(give_back, hurry=True)
                raise
            finally:
                if timer:
                    timer.cancel()
    except (asyncio.CancelledError, GeneratorExit):  # No thread may start while Python exits.
        raise
    except BaseException:
        if not (granted.has_failed() or decided.acquire(blocking=False)):  # A signal handler has raised.
            first.abort.set()
            with suppress(RuntimeError):
                workers.start(give_back)
        raise


async def release(lease: Holding, hurry: bool) -> None:
    """Release for a task, without raising LockLostError. See clean_up for hurry."""

    def call() -> None:
        with suppress(LockLostError):
            lease.release()

    plan = lease._plan_release()
    if plan.blocks_loop:
        call()
    else:
        await clean_up(call, hurry, plan.operation)


async def clean_up(call: Callable[[], None], hurry: bool, operation: Operation[None] | None = None) -> None:
    """Run operation, or else call, and wait for it. With hurry, wait only a second and leave it running."""
    try:
        done = Call(call)
        threadless.start(done, operation)
    except RuntimeError:  # No thread could be started. Blocking the loop is better than renewing forever.
        call()
    else:
        await (asyncio.wait([done.future], timeout=1) if hurry else done.future)


async def ask(call: Callable[[], T]) -> T:
    """Run call in a worker thread, and return its result."""
    return await Call(call).start()


async def ask_or_undo(call: Callable[[], T], undo: Callable[[], None], abort: Abort | None = None) -> T:
    """Like ask, but if the task is cancelled, it sets abort, and undo runs after call has succeeded."""
    asked = Call(call)

    def undo_when_done() -> None:
        with suppress(AbortedError, PawlError):
            asked.result()
            undo()

    try:
        return await asked.start()
    except asyncio.CancelledError:
        if abort:
            abort.set()
        await clean_up(undo_when_done, hurry=True)
        raise
