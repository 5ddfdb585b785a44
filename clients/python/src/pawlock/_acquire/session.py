"""What all locks of one client share."""

import os
from collections.abc import Callable
from typing import Any, NamedTuple

from .._hold.keeper import Keeper
from .._observe.events import AcquireEvents, Reporter
from .._requests.server import LOOK_TIMEOUT, Server, with_retries


class Shortcut(NamedTuple):
    """A shorter wait for a claim. Once `unless` returns True, the claim gets its whole wait back."""

    wait: float
    unless: Callable[[], bool]


class Session:
    """The server, the observer and the keeper of one client."""

    def __init__(self, server: Server, reporter: Reporter | None, label: str | None) -> None:
        self.server = server
        self._reporter = reporter
        self._label = label
        self._use(Keeper(label))

    def keeper(self) -> Keeper:
        """Return the keeper of this process, because threads don't survive a fork."""
        latest = self._keeper
        if latest.pid != os.getpid():
            self._use(latest.successor(self._label))
        return self._keeper

    def label(self) -> str:
        return self.keeper().label

    def events(self, key: str, wait: float) -> AcquireEvents | None:
        """Return what reports an acquire that begins now, or None if the client has no observer."""
        return AcquireEvents(self._reporter, key, wait) if self._reporter else None

    def holders(self, key: str) -> list[dict[str, Any]]:
        """Query the store, and return its entry for each holder of key."""
        return list(with_retries(lambda: self.server.send("lock", key, None, LOOK_TIMEOUT))["holders"])

    def shortcut(self, key: str, wait: float) -> Shortcut | None:
        """Return None, so that a claim waits as long as it was told. MemoryClient overrides this."""
        return None

    def _use(self, keeper: Keeper) -> None:
        if self.server.watch:
            self.server.watch.report_through(keeper.warnings)
        self._keeper = keeper
