"""Lends asyncpg's connections to a block, and keeps it from hanging when its connection closes.

After a cancelled statement, asyncpg waits for that statement's response before it rolls back or closes. Up
to version 0.31 it waits forever if the connection is lost (https://github.com/MagicStack/asyncpg/issues/1356).
max_hold makes that likely, because it cancels the task just when the server's timeout ends the session.
No public method ends the wait, so this module uses private ones, and only those of the affected versions.
"""

import asyncio
import inspect
import sys
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, closing, contextmanager, suppress
from functools import cache, partial, wraps
from typing import Any

from ..library import TOO_LATE, AsyncDatabase, Begun, is_a, require

LAST_AFFECTED_VERSION = (0, 31)
POLL_SECONDS = 0.5
CLOSE_SECONDS = 2  # A graceful close also reports is_closed, and needs time to cancel its statement.


class ClosedWhileCancellingError(ConnectionError):
    """The connection has closed before a cancelled statement got its response."""


def recognize(db: Any, what: str) -> AsyncDatabase | None:
    if not is_a(db, "asyncpg", "Pool"):
        return None
    require_private_members(what)
    return AsyncDatabase(partial(_begin, db, what))


def require_private_members(what: str) -> None:
    if _is_affected():
        require("asyncpg", sys.modules["asyncpg"].Connection, ["_protocol"], what)
        protocol = getattr(sys.modules.get("asyncpg.protocol"), "Protocol", None)
        require("asyncpg", protocol, ["_wait_for_cancellation", "query"], what)


@asynccontextmanager
async def _begin(pool: Any, what: str) -> AsyncIterator[Begun]:
    async with _borrow(pool) as connection, connection.transaction():
        yield _Loan(connection, what)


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
                if protocol and not _is_closed(connection):
                    with suppress(OSError):
                        await protocol._wait_for_cancellation()
                _free_slot_if_closed(connection)


class _Loan(Begun):
    """Lends a connection to a block, and rejects its statements after the block.

    The pool disables its own proxy only after the rollback, so another task's statement could commit alone.
    A statement that is already under way makes asyncpg reject the last check, and the commit.
    """

    def __init__(self, connection: Any, what: str) -> None:
        super().__init__(connection, connection, "postgres")
        self._what = what
        self._is_over = False

    @contextmanager
    def lend(self) -> Iterator[Any]:
        try:
            yield self._stand_in_for(self.target)
        finally:
            self._is_over = True

    def _stand_in_for(self, original: Any) -> Any:
        def get(name: str) -> Any:
            member = getattr(original, name)
            return self._guard(member) if inspect.ismethod(member) else member

        return _stand_in_class(original.__class__)(get)

    def _guard(self, method: Callable[..., Any]) -> Callable[..., Any]:
        def call(*args: Any, **kwargs: Any) -> Any:
            if self._is_over:
                raise sys.modules["asyncpg"].InterfaceError(f"{self._what}: {TOO_LATE}")
            return method(*args, **kwargs)

        # This checks when the coroutine starts, which can be long after the call.
        async def call_async(*args: Any, **kwargs: Any) -> Any:
            result = await call(*args, **kwargs)
            is_statement = is_a(result, "asyncpg.prepared_stmt", "PreparedStatement")
            return self._stand_in_for(result) if is_statement else result

        is_async = inspect.iscoroutinefunction(inspect.unwrap(method))
        return wraps(method)(call_async if is_async else call)


@cache
def _stand_in_class(base: Any) -> Any:
    """Return a class whose objects get all attributes from a function. asyncpg's isinstance needs base."""

    class StandIn(base):  # type: ignore[misc]
        def __init__(self, get: Callable[[str], Any]) -> None:
            self._get = get

        def __getattribute__(self, name: str) -> Any:
            return object.__getattribute__(self, "_get")(name)

        def __getattr__(self, name: str) -> Any:  # That of base would look again.
            raise AttributeError(name)

        def __del__(self) -> None:  # That of base would free the original's resources.
            pass

    return StandIn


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
    watcher = None
    if _is_affected():
        watcher = asyncio.create_task(_fail_wait_after_close(connection, connection._protocol))
    try:
        yield
    finally:
        if watcher:
            watcher.cancel()


def _is_affected() -> bool:
    major, minor = sys.modules["asyncpg"].__version__.split(".")[:2]
    return (int(major), int(minor)) <= LAST_AFFECTED_VERSION


def _is_closed(connection: Any) -> bool:
    try:
        return bool(connection.is_closed())
    except sys.modules["asyncpg"].InterfaceError:  # The pool has taken back a connection that closed.
        return True


async def _fail_wait_after_close(connection: Any, protocol: Any) -> None:
    while not _is_closed(connection):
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
