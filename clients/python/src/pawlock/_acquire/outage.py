"""Logs a warning when a waiter keeps waiting because its store is down."""

import math

from .._requests.server import Server
from .._runtime import clock

WARN_AFTER = 5.0


class OutageWarning:
    """Tracks the consecutive failed requests of one waiter.

    Each waiter times its own outage, because other keys may get responses while its shard is down.
    """

    def __init__(self, server: Server) -> None:
        self._server = server
        self._due = math.inf
        self._done = False

    def note_failure(self, error: Exception, sent: float, wait: float) -> None:
        """Record a failed request, which was allowed to wait in the server for `wait` seconds."""
        now = clock.now()
        # The server reports a failure of its store only when the wait is over, so the outage may be as old
        # as the request. If a request fails earlier, as in a restart of the server, the outage begins now.
        began = sent if now >= sent + wait else now
        self._due = min(self._due, began + WARN_AFTER)

        if self._done or now < self._due:
            return
        self._done = True
        self._server.warn_of_outage(error)
