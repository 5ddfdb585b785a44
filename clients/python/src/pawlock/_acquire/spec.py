"""A lock as data, and what all locks of one client share."""

import math
import os
from collections.abc import Callable
from typing import Any, NamedTuple

from .._hold.keeper import Keeper
from .._observe.events import AcquireEvents, Reporter
from .._requests.server import LOOK_TIMEOUT, Server, with_retries


class Shortcut(NamedTuple):
    """Lets a claim time out after wait, unless the function then returns True."""

    wait: float
    unless: Callable[[], bool]


class Session:
    """The server, the observer and the keeper of one client."""

    def __init__(self, server: Server, reporter: Reporter | None, label: str | None) -> None:
        self.server, self._reporter, self._label = server, reporter, label
        self._keeper = self._new_keeper()

    def keeper(self) -> Keeper:
        """Return the keeper of this process, because threads don't survive a fork."""
        if self._keeper.pid != os.getpid():
            self._keeper = self._new_keeper()
        return self._keeper

    def label(self) -> str:
        return self._label or self.keeper().default_label

    def events(self, key: str, wait: float) -> AcquireEvents | None:
        return AcquireEvents(self._reporter, key, wait) if self._reporter else None

    def holders(self, key: str) -> list[dict[str, Any]]:
        return list(with_retries(lambda: self.server.send("lock", key, None, LOOK_TIMEOUT))["holders"])

    def shortcut(self, key: str, wait: float) -> Shortcut | None:
        """Only MemoryClient has one."""
        return None

    def _new_keeper(self) -> Keeper:
        keeper = Keeper()
        if self.server.watch:
            self.server.watch.background = keeper.warnings
        return keeper


class Spec(NamedTuple):
    """Everything that defines a lock. Durations are seconds."""

    session: Session
    key: str
    ttl: float
    wait: float
    max_hold: float = math.inf
    auto_renew: bool = True
    guards_rows: bool = False  # whether it must outlast a Django transaction
    has_clients_wait: bool = False  # whether it has no wait limit of its own
    slots: int | None = None
    shared: bool = False
    every_ms: int | None = None
    label: str | None = None  # replaces the client's

    @property
    def shares(self) -> float:
        """How many may hold it at once."""
        return math.inf if self.shared else self.slots or 1

    def fields(self) -> dict[str, object]:
        """Return what each request says of the lock."""
        label = self.label or self.session.label()
        fields: dict[str, object] = {"label": label, "key": self.key, "ttl_ms": math.ceil(self.ttl * 1000)}
        if self.shared:
            fields["shared"] = True
        if self.slots:
            fields["slots"] = self.slots
        if self.every_ms:
            fields["every_ms"] = self.every_ms
        return fields
