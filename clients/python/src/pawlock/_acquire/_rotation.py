"""Keeps a waiter waiting while the password of its store is rotated."""

import math

from .._errors import PawlError, is_denial
from .._requests._server import Server
from .._runtime import _clock


class Rotation:
    """Decides whether a waiter retries after a private server reports a permission error.

    The server returns that error immediately if the permission was missing from the start. Otherwise the
    server retries, but only until the request's wait is over. The waiter then retries for one TTL.
    """

    def __init__(self, server: Server, ttl: float) -> None:
        self._server, self._ttl = server, ttl
        self._permitted = False
        self._give_up = math.inf

    def note_permission(self) -> None:
        """Note that the store has accepted a request of this waiter."""
        self._permitted, self._give_up = True, math.inf

    def may_explain(self, error: PawlError, sent: float, wait: float) -> bool:
        """Report whether to retry a request that was allowed to wait in the server for wait seconds."""
        if not is_denial(error) or not self._server.reached:
            return False
        if wait == 0:  # The server does not retry a try-lock, so only the next request shows the cause.
            return True
        now = _clock.now()
        self._permitted |= now - sent >= wait * 0.9  # The margin allows for the server's different clock.
        self._give_up = min(self._give_up, now + self._ttl)
        return self._permitted and now < self._give_up
