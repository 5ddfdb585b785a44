"""Makes a transaction fail on PostgreSQL, which then frees its rows and rejects its further statements."""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from .._runtime import native
from .cursors import ON_PRIMARY
from .library import Begun, is_a

FAIL = f"{ON_PRIMARY} SELECT 'pawl: the block has failed'::int"

# This fails only in the given transaction. A rollback in the block can pass the connection to another user.
FAIL_IN = f"""{ON_PRIMARY} SELECT ('pawl: the lock is lost in transaction ' || id)::int
FROM txid_current_if_assigned() id WHERE id = {{:d}}"""

WAS_ABORTED = ON_PRIMARY + " SELECT NOT pg_is_in_recovery() AND txid_status({:d}) = 'aborted'"

# The connections that take a statement from a second thread. Under gevent, none does.
THREAD_SAFE = ("psycopg", "Connection"), ("psycopg2.extensions", "connection")


@contextmanager
def on_loss(watch: Callable[[Callable[[], None]], None], begun: Begun, transaction_id: int) -> Iterator[None]:
    """Within a synchronous block, make a loss free the fence's rows, even if the block hangs.

    watch registers a callback for the loss. The connection stays open, and so keeps its settings.
    """
    mutex = threading.Lock()
    is_inside = True

    def abort() -> None:
        # The statement is meant to fail. If it can't be sent, the block's end rolls back.
        with mutex, suppress(Exception):
            if is_inside:
                with begun.driver_connection().cursor() as cursor:
                    cursor.execute(FAIL_IN.format(transaction_id))

    def start_abort() -> None:  # It runs under the lease's mutex, so it must not wait for the database.
        if is_inside:
            with suppress(RuntimeError):
                native.start_thread(abort, "pawlock-abort")

    if _can_abort(begun):
        watch(start_abort)
    try:
        yield
    finally:
        with mutex:  # The statement must not come between the last check and the commit.
            is_inside = False


def _can_abort(begun: Begun) -> bool:
    if begun.dialect != "postgres" or begun.in_test or native.green():
        return False
    connection = begun.driver_connection()
    return any(is_a(connection, *driver) for driver in THREAD_SAFE)
