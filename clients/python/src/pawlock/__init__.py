"""Distributed locks with fencing tokens, for threads and asyncio, in any store of pawl."""

from ._client import Client
from ._errors import LockHeldError, LockLostError, PawlError, UnavailableError
from ._lease import Lease
from ._lock import Lock
from ._values import Holder, Notice

__all__ = [
    "Client",
    "Holder",
    "Lease",
    "Lock",
    "LockHeldError",
    "LockLostError",
    "Notice",
    "PawlError",
    "UnavailableError",
]
