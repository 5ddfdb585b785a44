"""psycopg's pools.

Other tasks can use an async connection while its block ends, and psycopg queues their statements. After a
failure of the block, one would follow the rollback, and commit alone or with the connection's next user.
After a success, one can fail between the last check and the commit. PostgreSQL then rolls back, and psycopg
reports a success.
"""

import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from functools import partial
from typing import Any

from ..cursors import ON_PRIMARY
from ..library import AsyncDatabase, Begun, Database, is_a

WAS_ABORTED = ON_PRIMARY + " SELECT NOT pg_is_in_recovery() AND txid_status({:d}) = 'aborted'"

# The attributes through which a statement starts. A cursor takes the lock. One that is under way must finish.
STARTS = ("lock", "execute", "commit", "rollback", "transaction", "pipeline")


def recognize(db: Any, what: str) -> Database | AsyncDatabase | None:
    if is_a(db, "psycopg_pool", "AsyncConnectionPool"):
        return AsyncDatabase(partial(_begin_async, db, what))
    return Database(partial(_begin, db)) if is_a(db, "psycopg_pool", "ConnectionPool") else None


@contextmanager
def _begin(pool: Any) -> Iterator[Begun]:
    with pool.connection() as connection, connection.transaction(), _tuple_cursor(connection) as cursor:
        yield Begun(connection, cursor, "postgres")


@asynccontextmanager
async def _begin_async(pool: Any, what: str) -> AsyncIterator[Begun]:
    async with pool.connection() as connection, connection.transaction(), _tuple_cursor(connection) as cursor:
        yield Loan(pool, connection, cursor, what)


def _tuple_cursor(connection: Any) -> Any:
    return connection.cursor(row_factory=sys.modules["psycopg.rows"].tuple_row)


class Loan(Begun):
    """Lends a connection of a pool to a block, and to the tasks that the block starts."""

    def __init__(self, pool: Any, connection: Any, cursor: Any, what: str) -> None:
        super().__init__(connection, cursor, "postgres")
        self._pool, self._what = pool, what
        self._has_failed = False
        self._is_used = False  # since the end of the block

    @contextmanager
    def lend(self) -> Iterator[Any]:
        try:
            yield _LentConnection(self)
        except BaseException:
            self._has_failed = True
            raise
        self._is_used = False

    def start_statement(self) -> None:
        if self._has_failed:
            raise RuntimeError(f"{self._what}: the block has failed, so its connection takes no statements")
        self._is_used = True

    async def was_aborted(self, transaction_id: int) -> bool:
        """Report whether the commit was a rollback. Without an answer, the commit's own success stands."""
        if not self._is_used:  # No statement has followed the last check.
            return False

        with suppress(Exception):
            async with self._pool.connection() as connection, _tuple_cursor(connection) as cursor:
                await cursor.execute(WAS_ABORTED.format(transaction_id))
                return bool((await cursor.fetchone())[0])
        return False


class _LentConnection:
    """Stands for the connection of a Loan."""

    _loan: Loan

    def __init__(self, loan: Loan) -> None:
        object.__setattr__(self, "_loan", loan)

    @property  # type: ignore[misc]
    def __class__(self) -> Any:  # for isinstance
        return type(self._loan.target)

    def __getattr__(self, name: str) -> Any:
        if name in STARTS:
            self._loan.start_statement()
        connection = self._loan.target
        if name in ("cursor", "execute"):  # Bind them to self, so that their cursors come through here too.
            return partial(getattr(type(connection), name), self)
        return getattr(connection, name)

    def __setattr__(self, name: str, value: object) -> None:
        setattr(self._loan.target, name, value)
