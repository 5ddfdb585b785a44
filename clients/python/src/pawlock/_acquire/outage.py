"""Logs a warning when acquires keep failing. _rules/outage.py has the rule."""

import logging

from .._errors import UnavailableError
from .._requests.server import Server
from .._rules.outage import Failure, Run, Sequel
from .._runtime import clock


class OutageWarning:
    """Tracks the consecutive failed requests of one caller."""

    def __init__(self, server: Server, key: str) -> None:
        self._server = server
        self._key = key
        self._failures = Run()

    def note_failure(self, error: UnavailableError, sent: float, wait: float, sequel: Sequel) -> None:
        """Record a failed request, which was allowed to wait in the server for `wait` seconds."""
        server = self._server
        now = clock.now()
        # The server reports a failure of its store only when the wait is over, so the outage may be as old
        # as the request. If a request fails earlier, as in a restart of the server, the outage begins now.
        began = sent if now >= sent + wait else now

        failure = Failure(self._key, began, now, sequel, error.retry_after or 0, server.reached)
        if server.outages.failed(failure, self._failures):
            text = "still waiting for %s: %s" if sequel == "waits" else "%s grants no locks: %s"
            logging.getLogger("pawlock").warning(text, server.store_name, error)
