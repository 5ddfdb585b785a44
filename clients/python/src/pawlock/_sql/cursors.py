"""How fence runs a statement with each driver and ORM, and reads its result or its error.

The package imports none of them, so it recognizes each by its public methods.
"""

import inspect
import re
from collections.abc import Mapping
from typing import Any

ON_PRIMARY = "/*NO LOAD BALANCE*/"  # Otherwise Pgpool may send a SELECT to a standby.


class SQLAlchemyCursor:
    """Sends statements through a Connection, which then begins its transaction and wraps the errors."""

    def __init__(self, connection: Any) -> None:
        self.connection = connection

    def execute(self, sql: str) -> None:
        self._result = self.connection.exec_driver_sql(sql)  # text() would treat :name as a parameter.

    def fetchall(self) -> Any:
        return self._result.fetchall()


class AsyncpgCursor:
    def __init__(self, connection: Any) -> None:
        self._connection = connection
        self._value: object = None
        # A user's wrapper around asyncpg may not accept parameters, so execute sends it plain SQL,
        # and fetches a result only for a SELECT.
        self._takes_parameters = any(
            kind.__module__.startswith("asyncpg.") for kind in type(connection).__mro__
        )

    async def execute(self, sql: str) -> None:
        if self._takes_parameters and returns_row(sql):
            self._value = await self._connection.fetchval(*_with_parameters(sql))
        elif sql.startswith("SELECT"):
            self._value = await self._connection.fetchval(sql)
        else:
            await self._connection.execute(sql)

    async def fetchall(self) -> Any:
        return [(self._value,)]


def _with_parameters(sql: str) -> list[str]:
    """Return sql with parameters for its hex strings, lists of them and numbers, followed by their values.

    asyncpg caches each statement that it fetches. A separate statement for each token would evict the
    application's statements from that cache.
    """
    values: list[str] = []

    def replace(literal: re.Match[str]) -> str:
        name, number = literal.groups()
        values.append(name or number)
        return f"${len(values)}::text" if name else f"${len(values)}::text::bigint"

    return [re.sub(r"'([0-9a-f][0-9a-f,]*)'|\b([0-9]+)\b", replace, sql), *values]


def cursor_of(db: Any) -> Any:
    """Return a cursor for db, or db itself if it is a cursor or unknown."""
    if hasattr(db, "fetchall"):
        return db
    if is_async_sqlalchemy(db) or _is_asyncpg(db):
        raise TypeError(f"this {type(db).__name__} is async: write await lease.fence_async(...)")
    if is_sqlalchemy(db):
        return SQLAlchemyCursor(db.connection() if is_session(db) else db)
    return db


def async_cursor_of(db: Any) -> Any:
    """Like cursor_of, for async drivers other than SQLAlchemy."""
    if hasattr(db, "fetchall"):
        return db
    if is_sqlalchemy(db):
        raise TypeError(f"this {type(db).__name__} is not async: write lease.fence(...)")
    return AsyncpgCursor(db) if _is_asyncpg(db) else db


def is_async_sqlalchemy(db: Any) -> bool:
    # Check two methods, because a decorator can hide that one is async. Before Python 3.12, SQLModel's
    # decorator on execute does that.
    return is_sqlalchemy(db) and any(
        inspect.iscoroutinefunction(getattr(db, method, None)) for method in ("execute", "commit")
    )


def is_sqlalchemy(db: Any) -> bool:
    return not hasattr(db, "fetchall") and (is_session(db) or hasattr(db, "exec_driver_sql"))


def is_session(db: Any) -> bool:
    return hasattr(db, "get_bind")


def _is_asyncpg(db: Any) -> bool:
    return hasattr(db, "fetchval")


def has_autocommitted(cursor: Any, dialect: str) -> bool:
    """Report whether a write has left no transaction open, in the cases that a savepoint can't detect."""
    if not isinstance(cursor, SQLAlchemyCursor):
        return dialect == "sqlite" and not cursor.connection.in_transaction
    if not cursor.connection.in_transaction():  # Without begin(), SQLAlchemy 1.4 commits after each write.
        return True
    return dialect == "sqlite" and not cursor.connection.connection.driver_connection.in_transaction


def returns_row(sql: str) -> bool:
    return sql.startswith("SELECT") or sql.endswith(" AS mark")


def value_of(rows: Any) -> str:
    (row,) = rows
    (value,) = row.values() if isinstance(row, Mapping) else row
    return value.decode() if isinstance(value, bytes | bytearray) else str(value)


def postgres_state(error: BaseException) -> str:
    """Return the SQLSTATE of a driver's error, also if a framework has wrapped it."""
    cause = error.__cause__ or error
    return str(getattr(cause, "sqlstate", None) or getattr(cause, "pgcode", None) or "")


def is_mysql_error(error: BaseException, number: int) -> bool:
    return any(one.args[:1] == (number,) for one in (error, error.__cause__ or error))
