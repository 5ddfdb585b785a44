"""psycopg's pools.

Other tasks can use an async connection while its block ends, and psycopg queues their statements. After a
failure of the block, one would follow the rollback, and commit alone or with the connection's next user.
After a success, one can fail between the last check and the commit. PostgreSQL then rolls back, and psycopg
reports a success.
"""

import sys
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, closing, contextmanager, suppress
from functools import partial
from typing import Any

from ..abort import WAS_ABORTED
from ..canary import Canary, Check, FailureCheck, LateCheck
from ..library import TOO_LATE, AsyncDatabase, Begun, Database, is_a

# The attributes through which a statement starts. A cursor takes the lock. One that is under way must finish.
STARTS = ("lock", "execute", "commit", "rollback", "transaction", "pipeline")


def recognize(db: Any, what: str) -> Database | AsyncDatabase | None:
    if is_a(db, "psycopg_pool", "AsyncConnectionPool"):
        return AsyncDatabase(partial(_begin_async, db, what))
    if is_a(db, "psycopg_pool", "ConnectionPool"):
        return Database(partial(_begin, db))
    return None


@contextmanager
def _begin(pool: Any) -> Iterator[Begun]:
    with pool.connection() as connection, connection.transaction(), _tuple_cursor(connection) as cursor:
        yield _Begun(connection, cursor, "postgres")


class _Begun(Begun):
    def driver_connection(self) -> Any:
        return self.target


@asynccontextmanager
async def _begin_async(pool: Any, what: str) -> AsyncIterator[Begun]:
    async with pool.connection() as connection:
        with closing(_Loan(pool, connection, what)) as loan, loan.noting_failure():  # that of the commit
            async with connection.transaction(), loan.cursor:
                with loan.noting_failure():  # before the rollback
                    yield loan


def _tuple_cursor(connection: Any) -> Any:
    return connection.cursor(row_factory=sys.modules["psycopg.rows"].tuple_row)


class _Loan(Begun):
    """Lends a connection of a pool to a block, and to the tasks that the block starts.

    It counts their statements, and refuses those that come too late. It sees a cursor's statements only if
    the cursor takes the connection's undocumented lock through _LentConnection, which a tracer's wrapper
    prevents. The fence's statement shows whether it does. If not, the loan asks the server after a success,
    and closes the connection after a failure.
    """

    def __init__(self, pool: Any, connection: Any, what: str) -> None:
        self._pool = pool
        self._connection = connection
        self._what = what
        self._statements = 0
        self._sees_cursors = True  # until lend finds otherwise
        self._is_over = False
        self._has_failed = False

        lent = _LentConnection(connection, self._start_statement)
        super().__init__(lent, _tuple_cursor(lent), "postgres")

    @contextmanager
    def lend(self) -> Iterator[Any]:
        self._sees_cursors = self._statements > 0
        yield self.target

    async def prepare_commit_async(self, canary: Canary) -> None:
        late_check = LateCheck(canary, lambda: self._statements)
        async with _tuple_cursor(self._connection) as cursor:  # Its statements don't count.
            await Check(canary).run_async(cursor)
            await late_check.run_async(cursor)
            self._is_over = True

    async def check_failure_async(self, check: FailureCheck) -> None:
        self._is_over = True
        async with _tuple_cursor(self._connection) as cursor:
            await check.run_async(cursor)

    @contextmanager
    def noting_failure(self) -> Iterator[None]:
        try:
            yield
        except BaseException:
            self._is_over = True
            self._has_failed = True
            raise

    def close(self) -> None:
        if self._has_failed and not self._sees_cursors:
            self._connection.pgconn.finish()  # With close_returns, its close would return it to the pool.

    async def was_aborted(self, transaction_id: int) -> bool:
        if self._sees_cursors or self._has_failed:
            return False

        with suppress(sys.modules["psycopg"].Error):
            async with self._pool.connection() as connection, _tuple_cursor(connection) as cursor:
                await cursor.execute(WAS_ABORTED.format(transaction_id))
                return bool((await cursor.fetchone())[0])
        return False

    def _start_statement(self) -> None:
        if self._is_over:
            raise RuntimeError(f"{self._what}: {TOO_LATE}")
        self._statements += 1


class _LentConnection:
    """Stands for connection, and calls on_statement before each statement."""

    _connection: Any
    _on_statement: Callable[[], None]

    def __init__(self, connection: Any, on_statement: Callable[[], None]) -> None:
        object.__setattr__(self, "_connection", connection)
        object.__setattr__(self, "_on_statement", on_statement)

    @property  # type: ignore[misc]
    def __class__(self) -> Any:  # for isinstance
        return self._connection.__class__

    def __getattr__(self, name: str) -> Any:
        if name in STARTS:
            self._on_statement()

        # Bind these methods to self, so that their cursors come through here too. A wrapper has other ones.
        kind = type(self._connection)
        if name in ("cursor", "execute") and issubclass(kind, sys.modules["psycopg"].AsyncConnection):
            return partial(getattr(kind, name), self)
        return getattr(self._connection, name)

    def __setattr__(self, name: str, value: object) -> None:
        setattr(self._connection, name, value)
