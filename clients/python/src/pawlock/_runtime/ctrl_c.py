"""On Windows, Ctrl-C can't interrupt a socket or event wait, so the main thread waits in short steps."""

import math
import sys
import threading
import time
from collections.abc import Callable


def longest_wait() -> float:
    """Return for how many seconds this thread may block at a time."""
    if sys.platform == "win32" and threading.get_ident() == threading.main_thread().ident:
        return 1
    return math.inf


def wait(wait_for_event: Callable[[float | None], bool], timeout: float | None) -> bool:
    """Like wait_for_event(timeout), but blocks for at most longest_wait() at a time."""
    if (step := longest_wait()) == math.inf:
        return wait_for_event(timeout)
    end = math.inf if timeout is None else time.monotonic() + timeout
    while (left := end - time.monotonic()) > step:
        if wait_for_event(step):
            return True
    return wait_for_event(max(left, 0))
