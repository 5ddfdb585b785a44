"""Limits the threads that a client's automatic renewals take."""

from collections import OrderedDict
from collections.abc import Callable

from .._runtime import native

FEW_THREADS = 8  # Further renewals use the link, if they can.
MOST_THREADS = 64  # Further renewals wait for one of these threads, unless they are retries.

Send = Callable[[], object]


class RenewalLimit:
    """Counts the threads that wait for a renewal's response. Only renewal threads call it.

    More threads don't help a slow store, and they starve the process. But all of them may hang on connections
    that a balancer has dropped, while a new connection would work. A renewal that waits for a thread
    therefore counts as one that hangs: Pace makes its retry due soon, and no retry waits.
    """

    def __init__(self) -> None:
        self._mutex = native.original("allocate_lock")()  # guards the fields below
        self._threads = 0
        self._waiting: OrderedDict[Send, None] = OrderedDict()

    def is_crowded(self) -> bool:
        return self._threads >= FEW_THREADS

    def run(self, send: Send, is_retry: bool) -> None:
        """Call send, and then the renewals that wait. At the limit, leave send to another thread."""
        with self._mutex:
            if self._threads >= MOST_THREADS and not is_retry:
                self._waiting[send] = None
                return
            self._waiting.pop(send, None)  # A retry replaces the renewal that is still waiting.
            self._threads += 1

        following: Send | None = send
        while following:
            try:
                following()
            except BaseException:
                with self._mutex:
                    self._threads -= 1
                raise
            following = self._next_or_leave()

    def _next_or_leave(self) -> Send | None:
        with self._mutex:
            if self._waiting:
                return self._waiting.popitem(last=False)[0]
            self._threads -= 1
            return None
