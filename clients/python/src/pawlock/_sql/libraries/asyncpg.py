"""Lends asyncpg's connections to a block, and keeps it from hanging when its connection closes.

After a cancelled statement, asyncpg waits for that statement's response before it rolls back or closes. Up
to version 0.31 it waits forever if the connection is lost (https://github.com/MagicStack/asyncpg/issues/1356).
max_hold makes that likely, because it cancels the task just when the server's timeout ends the session.
No public method ends the wait, so this module uses private ones, and only those of the affected versions.
"""

import asyncio
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import AbstractContextManager, asynccontextmanager, closing, contextmanager, suppress
from functools import partial
from typing import Any

from ..library import AsyncDatabase, Begun, is_a

LAST_AFFECTED_VERSION = (0, 31)
POLL_SECONDS = 0.5
CLOSE_SECONDS = 2  # A graceful close also reports is_closed, and needs time to cancel its statement.


class ClosedWhileCancellingError(ConnectionError):
    """The connection has closed before a cancelled statement got its response."""


def recognize(db: Any, _what: str) -> AsyncDatabase | None:
    return AsyncDatabase(partial(_begin, db)) if is_a(db, "asyncpg", "Pool") else None


class _Begun(Begun):
    def lend(self) -> AbstractContextManager[Any]:
        return _lend(self.target)


@asynccontextmanager
async def _begin(pool: Any) -> AsyncIterator[Begun]:
    async with _borrow(pool) as connection, connection.transaction():
        yield _Begun(connection, connection, "postgres")


@asynccontextmanager
async def _borrow(pool: Any) -> AsyncIterator[Any]:
    """Like pool.acquire, but exits and frees its pool slot even if the connection closes."""
    async with pool.acquire() as connection:
        protocol = connection._protocol if _is_affected() else None
        with watch(connection):
            try:
                yield connection
            except ClosedWhileCancellingError as error:
                raise (error.__context__ or error) from None  # The reason for the rollback matters more.
            finally:
                # Wait for the cancellation here. The pool would wait too, but if its wait failed, it would
                # close the next connection that uses this slot.
                if protocol and not protocol.is_closed():
                    with suppress(OSError):
                        await protocol._wait_for_cancellation()
                _free_slot_if_closed(connection)


@contextmanager
def _lend(connection: Any) -> Iterator[Any]:
    """Return a twin of a pool's proxy for connection, which rejects statements after the block.

    The pool disables its own proxy only after the rollback, so another task's statement could commit alone.
    """
    if getattr(type(connection), "__slots__", ()) != ("_con", "_holder"):
        yield connection
        return

    twin = object.__new__(type(connection))
    twin._con, twin._holder = connection._con, connection._holder
    try:
        yield twin
    finally:
        twin._con = None


@contextmanager
def close_if_left_open(connection: Any) -> Iterator[None]:
    """Close connection if another task's statement has kept asyncpg from sending the commit or the rollback.

    SQLAlchemy returns it to the pool in its transaction, which would block the key and fail every later user.
    """
    try:
        yield
    except Exception as error:
        was_busy = "another operation is in progress" in str(error)
        if was_busy and connection.is_in_transaction():
            connection.terminate()
        raise


@contextmanager
def watch(connection: Any) -> Iterator[None]:
    """Within the block, a wait for a cancelled statement fails soon after the connection has closed."""
    watcher = asyncio.create_task(_fail_wait_after_close(connection._protocol)) if _is_affected() else None
    try:
        yield
    finally:
        if watcher:
            watcher.cancel()


def _is_affected() -> bool:
    major, minor = sys.modules["asyncpg"].__version__.split(".")[:2]
    return (int(major), int(minor)) <= LAST_AFFECTED_VERSION


async def _fail_wait_after_close(protocol: Any) -> None:
    while not protocol.is_closed():
        await asyncio.sleep(POLL_SECONDS)
    await asyncio.sleep(CLOSE_SECONDS)
    # Run the first step of each coroutine, to get the private future that it waits for, if any, and fail that
    # future. One future is for sending the cancellation, and the other for the statement's response. The
    # query fails before it sends anything.
    for wait in (protocol._wait_for_cancellation(), protocol.query("", None)):
        with closing(wait), suppress(Exception, asyncio.CancelledError):
            future = wait.send(None)
            future.set_exception(ClosedWhileCancellingError("the database connection has closed"))
            future.exception()  # Otherwise asyncio would log it if nobody waits.


def _free_slot_if_closed(connection: Any) -> None:
    """Free the pool slot of a closed connection.

    If a statement follows the server's timeout message, asyncpg closes the connection but keeps its slot.
    """
    with suppress(sys.modules["asyncpg"].InterfaceError):  # The slot is already free.
        if connection.is_closed():
            connection.terminate()
