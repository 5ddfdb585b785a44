"""Brings the result of a blocking call from its thread to an event loop.

asyncio.wrap_future does that too, but it needs two futures for each call, and wakes the loop for each.
"""

import asyncio
import threading
import weakref
from collections import deque
from collections.abc import Callable
from typing import Generic, TypeVar

from .._runtime import workers

T = TypeVar("T")

# The key is the id of an event loop. A mailbox lives as long as any of its calls, and keeps its loop alive,
# so no other loop can reuse the id.
_mailboxes: "weakref.WeakValueDictionary[int, _Mailbox]" = weakref.WeakValueDictionary()


class Call(Generic[T]):
    """A blocking function whose future a task awaits. Cancelling the future does not stop the function."""

    def __init__(self, function: Callable[[], T]) -> None:
        loop = asyncio.get_running_loop()
        self.future: asyncio.Future[T] = loop.create_future()
        self._mailbox = _mailboxes.get(id(loop)) or _mailboxes.setdefault(id(loop), _Mailbox(loop))
        self._function = function
        self._outcome: T | Exception
        self._unfinished = threading.Lock()
        self._unfinished.acquire()

    def replace(self, function: Callable[[], T]) -> None:
        """Make start and run call another function."""
        self._function = function

    def start(self) -> "asyncio.Future[T]":
        """Run the function in another thread, or raise RuntimeError. It does not need the event loop."""
        workers.start(self.run)
        return self.future

    def run(self) -> None:
        """Run the function in this thread."""
        try:
            value = self._function()
        except Exception as error:  # noqa: BLE001 - the future raises it
            self.finish(error)
        else:
            self.finish(value)

    def has_failed(self) -> bool:
        return not self._unfinished.locked() and isinstance(self._outcome, Exception)

    def finish(self, outcome: T | Exception) -> None:
        self._outcome = outcome
        self._unfinished.release()
        self._mailbox.post(self._resolve)

    def result(self) -> T:
        """Block until the call has finished, even if its future was cancelled."""
        with self._unfinished:
            if isinstance(self._outcome, Exception):
                raise self._outcome
            return self._outcome

    def _resolve(self) -> None:
        if self.future.cancelled():
            return
        if isinstance(self._outcome, Exception):
            self.future.set_exception(self._outcome)
        else:
            self.future.set_result(self._outcome)


class _Mailbox:
    """Runs callbacks from any thread in one event loop. Those that arrive together share a wake-up."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._callbacks: deque[Callable[[], None]] = deque()
        self._scheduled = False

    def post(self, callback: Callable[[], None]) -> None:
        self._callbacks.append(callback)
        if self._scheduled:
            return

        self._scheduled = True
        try:
            self._loop.call_soon_threadsafe(self._drain)
        except RuntimeError:  # The loop is closed.
            return

    def _drain(self) -> None:
        # post appends before it reads the flag, and this clears the flag before it reads the queue.
        # A callback is therefore either seen here, or schedules another drain.
        self._scheduled = False
        while self._callbacks:
            self._callbacks.popleft()()
