"""Distributed locks with fencing tokens, for threads and asyncio, on any store that pawl supports."""

from ._client import Client
from ._decorator import current_lease
from ._election import Election
from ._errors import (
    DeadlockError,
    LockHeldError,
    LockLostError,
    OverrunError,
    PawlError,
    StaleTokenError,
    UnavailableError,
)
from ._hold.lease import Lease
from ._lock import Lock
from ._memory import MemoryClient
from ._multi import Multi, MultiLease
from ._observer import Observer
from ._sql.fence import fence_table
from ._sql.lock_tables import lock_tables
from ._values import Holder, Notice

__all__ = [
    "Client",
    "DeadlockError",
    "Election",
    "Holder",
    "Lease",
    "Lock",
    "LockHeldError",
    "LockLostError",
    "MemoryClient",
    "Multi",
    "MultiLease",
    "Notice",
    "Observer",
    "OverrunError",
    "PawlError",
    "StaleTokenError",
    "UnavailableError",
    "current_lease",
    "fence_table",
    "lock_tables",
]
