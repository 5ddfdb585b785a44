"""Distributed locks with fencing tokens, for threads and asyncio, on any store that pawl supports.

Start with Client::

    client = pawlock.Client("redis://localhost:6379")
    with client.mutex("invoice/42", wait=60) as lease:
        update(lease.token)

Only the names in __all__ and pawlock.prometheus are public.
"""

# How to read this package
#
# It talks to no store itself. It sends HTTP requests to `pawl serve`: a shared server, or a private one that
# it starts as a child process. A lock takes this path:
#
#   1. Client.mutex checks the options, and returns a Lock. That wraps a Spec, which is plain data.
#   2. Each acquire creates an Order, which detects a deadlock, and then a Claim, which sends the requests.
#      Attempts decides what follows each response.
#   3. A grant becomes a Lease. The client's Keeper has the timers that renew it, and ends it on close.
#
# The modules beside this one have the public classes. A folder imports only those below it in this list:
#
#   _acquire    a claim or a handle becomes a lease
#   _hold       a lease, until its release
#   _aio        a task waits
#   _callers    who holds a lock, by frames and tasks
#   _requests   one request, within this process's limits
#   _transport  connections, and the private server's process
#   _observe    events for an observer
#   _sql        fencing
#   _runtime    clocks, threads and signals
#   _rules      decisions, without a clock or I/O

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
from ._hold.multi_lease import MultiLease
from ._lock import Lock
from ._memory import MemoryClient
from ._multi import Multi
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
