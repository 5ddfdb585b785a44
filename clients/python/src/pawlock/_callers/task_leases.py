"""Detects a blocking acquire on an event loop whose own tasks hold the lock.

Those tasks can't release until the acquire returns, and their leases are still renewed, so the wait would
never end. A task that is ahead in the queue may get the lock only after the wait has begun, so each grant to
a task checks the blocked callers again.

The caller gets LockHeldError, and not DeadlockError, because a retry succeeds once that task has released.
"""

import asyncio
import inspect
import weakref
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import FrameType
from typing import Any, NamedTuple

from .._errors import LockHeldError
from .._requests.turns import Abort
from .._rules.size import Size
from .._runtime import native
from .._runtime.loops import running_loop
from .._values import Holder

Name = tuple[object, str]  # a store and a key


class Owner(NamedTuple):
    """The task that is expected to release a lease."""

    # The garbage collector must be free to close the task's coroutine, and a loop refers to its tasks.
    loop: "weakref.ref[asyncio.AbstractEventLoop]"
    task: "weakref.ref[asyncio.Task[Any]]"
    acquire: Abort | None  # the Abort of the call that got the lease, or None inside a with block

    def is_stopped_by(self, caller: "_BlockedCaller") -> bool:
        if self.loop() is not caller.loop:
            return False
        if self.acquire is None:
            return True
        if self.acquire.is_set():  # A thread releases the grant of a cancelled acquire.
            return False
        # Outside a block, a task that has finished or acquires again has probably passed its lease on.
        task = self.task()
        return task is not None and task is not caller.task and not task.done()


class TaskLease(NamedTuple):
    """A lease that a task holds."""

    owner: Owner
    size: Size
    holder: Callable[[], Holder | None]  # returns None after a loss or a release


class _BlockedCaller:
    def __init__(self, name: Name, size: Size) -> None:
        self.name = name
        self.size = size
        self.loop = asyncio.get_running_loop()
        self.task = asyncio.current_task()


# There is no mutex, which a fork could leave locked. A race can only hide a deadlock.
_leases: dict[Name, dict[object, TaskLease]] = {}  # by the lock's name and the lease
_blocked: dict[_BlockedCaller, Abort] = {}


def current_owner(acquire: Abort | None) -> Owner | None:
    """Return the calling task, if there is one."""
    if (loop := _blockable_loop()) and (task := asyncio.current_task(loop)):
        return Owner(weakref.ref(loop), weakref.ref(task), acquire)
    return None


def note(name: Name, lease: object, held: TaskLease) -> None:
    """Record which task holds lease."""
    _leases.setdefault(name, {})[lease] = held
    for caller, abort in _blocked.copy().items():
        if caller.name == name:
            _abort_if_deadlocked(caller, abort)


def forget(name: Name, lease: object) -> None:
    """Record that the release of lease no longer depends on an event loop."""
    leases = _leases.get(name)
    if leases and leases.pop(lease, None) and not leases:
        _leases.pop(name, None)


def blocks_a_loop() -> bool:
    """Report whether waiting in this thread would block an event loop."""
    return _blockable_loop() is not None


def is_asyncio_coroutine(frame: FrameType) -> bool:
    """Report whether frame is that of an async function, and asyncio runs it."""
    is_async = frame.f_code.co_flags & (inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR)
    return bool(is_async) and blocks_a_loop()


def refuse_deadlock(name: Name, size: Size) -> None:
    """Raise LockHeldError if this loop's tasks leave no room for a lock of that size."""
    if blocks_a_loop() and (error := _deadlock_of(_BlockedCaller(name, size))):
        raise error


@contextmanager
def abort_on_deadlock(name: Name, size: Size, abort: Abort) -> Iterator[None]:
    """Set abort and its error as soon as refuse_deadlock would raise."""
    caller = _BlockedCaller(name, size)
    try:
        _blocked[caller] = abort
        _abort_if_deadlocked(caller, abort)
        yield
    finally:
        _blocked.pop(caller, None)


def _blockable_loop() -> asyncio.AbstractEventLoop | None:
    """Return the running loop, or None with greenlets: one may see another's loop, but does not block it."""
    loop = running_loop()
    return None if loop is None or native.green() else loop


def _abort_if_deadlocked(caller: _BlockedCaller, abort: Abort) -> None:
    if error := _deadlock_of(caller):
        abort.fail(error)


def _deadlock_of(caller: _BlockedCaller) -> LockHeldError | None:
    leases = _leases.get(caller.name, {}).copy().values()
    stopped = [lease for lease in leases if lease.owner.is_stopped_by(caller) and lease.holder()]
    if caller.size.fits_beside(sum(lease.size.units for lease in stopped)):
        return None

    _, key = caller.name
    error = LockHeldError(
        f"acquire {key!r}: a task holds the lock, and waiting here would block its event loop. "
        "Write async with, or await acquire_async()",
        key=key,
    )
    error.holder = stopped[0].holder()
    return error
