"""Sends the requests for many locks concurrently, so that they don't cost one round trip each."""

import contextvars
import math
import sys
from collections import deque
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, TypeVar

from . import native

T = TypeVar("T")

ITEMS_PER_THREAD = 4  # For fewer items, starting a thread would slow down the requests to a nearby store.
MAX_THREADS = 16  # With more, a release could time out while it waits for a SQL connection.


def for_each(job: Callable[[T], None], items: Iterable[T], patience: float = -1) -> None:
    """Call job for each item, in this thread and in helper threads. The calls start in order.

    After an exception no further call starts, and for_each raises it. If patience is not negative, it limits
    the wait for the helpers' last calls, in seconds.
    """
    left = deque(items)
    failures: list[BaseException] = []

    def work() -> None:
        while True:
            try:
                item = left.popleft()
            except IndexError:
                return
            job(item)

    def help_out(running: Any) -> None:
        try:
            work()
        except BaseException as failure:  # noqa: BLE001 - the caller raises it
            left.clear()
            failures.append(failure)
        finally:
            running.release()

    helpers = []
    try:
        for _ in range(_count_helpers(len(left))):
            running = native.original("allocate_lock")()
            running.acquire()
            try:
                # Not a threading.Thread: this may be a signal handler that has interrupted that module.
                native.start_bare_thread(partial(contextvars.copy_context().run, help_out, running))
            except RuntimeError:  # No thread can be started, as when Python exits.
                break
            helpers.append(running)
        work()
    finally:
        left.clear()

    if not all(running.acquire(timeout=patience) for running in helpers):
        return
    if failures:
        raise failures[0]


def _count_helpers(items: int) -> int:
    # Green sockets belong to one thread, and no new thread runs while Python exits.
    if native.green() or sys.is_finalizing():
        return 0
    return min(math.ceil(items / ITEMS_PER_THREAD), MAX_THREADS) - 1
