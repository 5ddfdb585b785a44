"""Distributed locks with fencing tokens, for threads and asyncio: the client of pawl serve."""

from ._client import Client
from ._errors import LockHeldError, LockLostError, PawlError, UnavailableError
from ._lease import Lease
from ._lock import Lock

__all__ = ["Client", "Lease", "Lock", "LockHeldError", "LockLostError", "PawlError", "UnavailableError"]
