"""A lock as data."""

import math
import time
from typing import NamedTuple

from .._rules.size import EXCLUSIVE, READER, Size
from .session import Session

STRANGER_LABEL = "somebody else"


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
    slots: int | None = None  # set for a semaphore
    weight: int = 1  # how many of the slots it takes
    shared: bool = False  # set for a read lock
    every_ms: int | None = None  # set for a once job
    due: float | None = None  # the Unix time of a once job's tick, if its caller has named one
    hands_over: bool = False  # whether its callers may share a grant, unless it is part of a multi
    is_stranger: bool = False  # whether it simulates another client, for MemoryClient.occupy

    @property
    def size(self) -> Size:
        if self.slots:
            return Size(self.weight, self.slots)
        return READER if self.shared else EXCLUSIVE

    def since_due(self) -> float | None:
        """Return the seconds since the tick, on the wall clock. More than the interval changes nothing."""
        if self.due is None or self.every_ms is None:
            return None
        return min(time.time() - self.due, self.every_ms / 1000)

    def fields(self, clients_label: str) -> dict[str, object]:
        """Return what each request says of the lock."""
        label = STRANGER_LABEL if self.is_stranger else clients_label
        fields: dict[str, object] = {"label": label, "key": self.key, "ttl_ms": math.ceil(self.ttl * 1000)}
        if self.shared:
            fields["shared"] = True
        if self.slots:
            fields["slots"] = self.slots
        if self.weight > 1:
            fields["weight"] = self.weight
        if self.every_ms:
            fields["every_ms"] = self.every_ms
        return fields
