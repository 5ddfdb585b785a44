"""The kinds of locks."""

import math
import os
import socket
import ssl

from ._claim import Claim
from ._lock import Lock
from ._server import Server
from ._timers import Keeper


class Client:
    """Makes locks of the pawl serve at url. Threads, event loops and forks may share it.

    Log in with token, or with user:password@ in the URL. label is the name that others see, by
    default host:pid.

    Times are in seconds. ttl is how long a lock outlives a holder that has crashed. wait is how
    long to wait for a lock: 0 tries once, and None has no limit.
    """

    def __init__(
        self,
        url: str = "http://localhost:7295",
        *,
        token: str | None = None,
        ssl_context: ssl.SSLContext | None = None,
        label: str | None = None,
    ) -> None:
        self._server, self._label = Server(url, token, ssl_context), label
        self._keeper = Keeper()

    def mutex(self, key: str, *, ttl: float = 30, wait: float | None = None) -> Lock:
        """Return a lock for one holder."""
        return self._lock(key, ttl, wait)

    def semaphore(self, key: str, slots: int, *, ttl: float = 30, wait: float | None = None) -> Lock:
        """Return a lock for up to slots holders. Use the same number everywhere."""
        if type(slots) is not int or slots < 1:
            raise ValueError(f"slots of {key!r} is {slots!r}: give a whole number above 0")
        return self._lock(key, ttl, wait, slots=slots)

    def read_lock(self, key: str, *, ttl: float = 30, wait: float | None = None) -> Lock:
        """Return a lock that readers share, and that excludes writers."""
        return self._lock(key, ttl, wait, shared=True)

    def write_lock(self, key: str, *, ttl: float = 30, wait: float | None = None) -> Lock:
        """Return a lock that excludes readers and writers. It is the mutex of key."""
        return self._lock(key, ttl, wait)

    def once(self, key: str, every: float, *, ttl: float = 30, wait: float | None = 0) -> Lock:
        """Return a lock that is granted once in a period. A run that fails uses up the period too."""
        _check_duration("every", key, every)
        return self._lock(key, ttl, wait, every_ms=math.ceil(every * 1000))

    def _lock(self, key: str, ttl: float, wait: float | None, **kind: object) -> Lock:
        if not isinstance(key, str):
            raise TypeError(f"key is {key!r}: give a str")
        _check_duration("ttl", key, ttl)
        if wait not in (None, 0, math.inf):
            _check_duration("wait", key, wait)

        def claim() -> Claim:
            if self._keeper.pid != os.getpid():  # Threads don't survive a fork.
                self._keeper = Keeper()
            label = self._label or f"{socket.gethostname()}:{os.getpid()}"
            return Claim(self._server, self._keeper, key, ttl, {**kind, "label": label})

        return Lock(claim, math.inf if wait is None else wait)


def _check_duration(name: str, key: str, value: object) -> None:
    if isinstance(value, bool) or not isinstance(value, int | float) or not 0 < value < math.inf:
        raise ValueError(f"{name} of {key!r} is {value!r}: give a positive number of seconds")
