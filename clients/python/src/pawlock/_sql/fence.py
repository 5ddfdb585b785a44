"""Checks fencing tokens in SQL transactions. The table pawl_fence is shared with Go's package fencesql.

The statements have no parameters, because each driver has its own placeholder syntax. Names are sent in hex,
so that no connection setting can change how they are read. SQLite has no such setting, and gets quoted text.
"""

import inspect
import logging
import sys
from abc import ABC, abstractmethod
from collections.abc import Generator, Iterator
from contextlib import contextmanager, suppress
from typing import Any, TypeVar

from .._errors import PawlError, StaleTokenError
from .._runtime import signals
from . import cursors

T = TypeVar("T")
Steps = Generator[str, str, T]  # yields statements, and receives each one's single result value, or ""

MAX_RESOURCE = 512
UPSERTED = "upserted "  # a prefix that distinguishes the upsert's result from that of any SELECT
COLUMNS = {
    "postgres": ('text COLLATE "C"', 'text COLLATE "C"', "bigint", ""),
    "mysql": ("varbinary(512)", "mediumblob", "bigint", " ENGINE=InnoDB"),
    "sqlite": ("TEXT", "TEXT", "INTEGER", " WITHOUT ROWID"),
}
MARK = {
    "postgres": "exclusive || ' ' || shared || ' ' || "
    "encode(convert_to(lock_name, getdatabaseencoding()), 'hex')",
    "mysql": "CONCAT(exclusive, ' ', shared, ' ', HEX(lock_name))",
    "sqlite": "exclusive || ' ' || shared || ' ' || lock_name",
}


def fence_table(dialect: str) -> str:
    """Return the SQL that creates the table for Lock.transaction and Lease.fence.

    dialect is "postgres", "mysql" or "sqlite". Run the statement once, in a migration.
    """
    resource, key, number, options = COLUMNS[known_dialect(dialect)]
    return (
        f"CREATE TABLE IF NOT EXISTS pawl_fence (resource {resource} NOT NULL PRIMARY KEY, "
        f"lock_name {key} NOT NULL, exclusive {number} NOT NULL, shared {number} NOT NULL){options}"
    )


def known_dialect(dialect: str) -> str:
    dialect = "postgres" if dialect == "postgresql" else dialect  # as Django and SQLAlchemy call it
    if dialect not in COLUMNS:
        raise ValueError(f"dialect is {dialect!r}: pass one of {', '.join(COLUMNS)}")
    return dialect


def check_resource(resource: str) -> None:
    if not 0 < len(resource.encode()) <= MAX_RESOURCE or "\0" in resource:
        raise ValueError(
            f"fence {resource!r}: the resource must be 1 to {MAX_RESOURCE} bytes, without NUL. "
            "Hash a longer name"
        )


class Statements(ABC):
    """Runs the statements of _steps with any library, synchronous or not."""

    def __init__(self, dialect: str) -> None:
        self._dialect = known_dialect(dialect)

    @abstractmethod
    def _steps(self, cursor: Any) -> Steps[None]: ...

    def run(self, db: Any) -> None:
        cursor = cursors.cursor_of(db)
        steps = self._steps(cursor)
        with suppress(StopIteration):
            sql = next(steps)
            while True:
                try:
                    done = cursor.execute(sql)
                    if inspect.isawaitable(done):
                        getattr(done, "close", lambda: None)()
                        raise TypeError("this cursor is async: write await lease.fence_async(...)")
                    value = ""
                    if cursors.returns_row(sql):
                        with _upsert_may_lack_row(sql):
                            value = cursors.value_of(cursor.fetchall())
                except Exception as error:  # noqa: BLE001 - the steps raise it
                    sql = steps.throw(_with_hint(error, self._dialect))
                else:
                    sql = steps.send(value)

    async def run_async(self, db: Any) -> None:
        if cursors.is_async_sqlalchemy(db):
            connection = await db.connection() if cursors.is_session(db) else db
            await connection.run_sync(self.run)
            return
        cursor = cursors.async_cursor_of(db)
        steps = self._steps(cursor)
        with suppress(StopIteration):
            sql = next(steps)
            while True:
                try:
                    await cursor.execute(sql)
                    value = ""
                    if cursors.returns_row(sql):
                        with _upsert_may_lack_row(sql):
                            value = cursors.value_of(await cursor.fetchall())
                except Exception as error:  # noqa: BLE001 - the steps raise it
                    sql = steps.throw(_with_hint(error, self._dialect))
                else:
                    sql = steps.send(value)


class Guard(Statements):
    """Checks one fencing token against the resource's row in pawl_fence."""

    def __init__(self, dialect: str, resource: str | None, key: str, token: int, shared: bool) -> None:
        super().__init__(dialect)
        self._resource = key if resource is None else resource
        self._key, self._token, self._shared = key, token, shared
        self._what = f"fence {self._resource!r}"
        check_resource(self._resource)
        if token <= 0:
            raise PawlError(f"{self._what}: lock {key!r} has no token. Use a store that issues tokens")

    def _steps(self, cursor: Any) -> Steps[None]:
        if not hasattr(cursor, "fetchall"):
            raise TypeError(
                f"{self._what}: got a {type(cursor).__name__}. Pass connection.cursor(), "
                "a SQLAlchemy session or connection, or an asyncpg connection"
            )
        yield from self.probe()
        yield from self.record(cursor)

    def probe(self) -> Steps[None]:
        """Fail unless a transaction is open."""
        if self._dialect == "sqlite":  # record checks it.
            return
        try:
            yield "SAVEPOINT pawl_open"
            yield "RELEASE SAVEPOINT pawl_open"
        except Exception as error:
            if cursors.postgres_state(error) == "25P01" or cursors.is_mysql_error(error, 1305):
                raise self._unguarded() from error
            raise

    def record(self, cursor: Any) -> Steps[None]:
        """Record the token, or fail if it is rejected."""
        resources = yield from self._spell(self._resource)
        keys = yield from self._spell(self._escaped_key())
        for resource in sorted(set(resources)):  # in the same order as Go, to avoid deadlocks
            mark = yield from self._raise_mark(self._text(resource), keys)
            self._check(mark, keys)
        # Check this last, because the sqlite3 module begins its transaction only at the first write.
        if cursors.has_autocommitted(cursor, self._dialect):
            raise self._unguarded()

    def is_recorded(self) -> Steps[bool]:
        """Report whether the row still has this exclusive token, which a rollback removes."""
        return self._has_row(f"exclusive = {self._token:d}")

    def may_be_recorded(self) -> Steps[bool]:
        """Like is_recorded, but also true for a later holder's token, which hides what became of this one."""
        return self._has_row(f"exclusive >= {self._token:d}")

    def _has_row(self, condition: str) -> Steps[bool]:
        resource = self._text(self._resource.encode())
        return (yield f"SELECT count(*) FROM pawl_fence WHERE resource = {resource} AND {condition}") == "1"

    def batch_row(self) -> tuple[str, str, int] | None:
        """Return the resource and the lock name in hex, and the token. Return None unless they are ASCII."""
        if not (self._resource.isascii() and self._key.isascii()):
            return None
        return self._resource.encode().hex(), self._escaped_key().encode().hex(), self._token

    def _escaped_key(self) -> str:
        return self._key.replace("%", "%25").replace("\0", "%00")

    def _unguarded(self) -> PawlError:
        return PawlError(f"{self._what}: no transaction is open, so nothing is guarded. Begin one first")

    def _spell(self, name: str) -> Steps[list[bytes]]:
        """Return the encodings under which guards store name. A non-UTF8 PostgreSQL database can have two."""
        if self._dialect != "postgres" or name.isascii():
            return [name.encode()]
        if (yield "SELECT getdatabaseencoding()") in ("UTF8", "SQL_ASCII"):
            return [name.encode()]
        found, raw = [], f"decode('{name.encode().hex()}', 'hex')"
        for source in ("'UTF8'", "getdatabaseencoding()"):
            yield "SAVEPOINT pawl_text"
            try:
                found.append((yield f"SELECT encode(convert({raw}, {source}, getdatabaseencoding()), 'hex')"))
            except Exception as error:
                if not cursors.postgres_state(error).startswith("22"):  # The encoding lacks a character.
                    raise
                yield "ROLLBACK TO pawl_text"
            yield "RELEASE pawl_text"
        if not found:
            raise PawlError(
                f"{self._what}: the database can't store {name!r}. Use an ASCII name, or a UTF8 database"
            )
        return [bytes.fromhex(one) for one in found]

    def _raise_mark(self, resource: str, keys: list[bytes]) -> Steps[str]:
        """Record the token, and return the mark. Its row stays locked until the transaction finishes."""
        upsert, mark = self._upsert(resource, keys), MARK[self._dialect]
        if self._dialect == "postgres":
            # At SERIALIZABLE, a SELECT would conflict with the transactions of other resources.
            value = yield f"{upsert} RETURNING '{UPSERTED}' || {mark} AS mark"
            if value.startswith(UPSERTED):
                return value.removeprefix(UPSERTED)
            # This cursor fetches results only for SELECT, so it returned no row, or an earlier SELECT's row.
        else:
            yield upsert  # MySQL has no RETURNING, and neither has SQLite before 3.35.
        newest = " FOR UPDATE" if self._dialect == "mysql" else ""  # A plain read might see an old snapshot.
        return (yield f"SELECT {mark} AS mark FROM pawl_fence WHERE resource = {resource}{newest}")

    def _upsert(self, resource: str, keys: list[bytes]) -> str:
        """Return the statement that locks the row and records the token.

        It changes nothing if the token is stale, or if the row belongs to another lock.
        """
        token, names = f"{self._token:d}", [self._text(key) for key in keys]
        column, other = ("shared", "exclusive") if self._shared else ("exclusive", "shared")
        mysql = self._dialect == "mysql"
        conflict = "ON DUPLICATE KEY UPDATE" if mysql else "ON CONFLICT (resource) DO UPDATE SET"
        same_lock = f"pawl_fence.lock_name IN ({', '.join(names)})"
        is_highest = f"pawl_fence.exclusive <= {token} AND pawl_fence.shared <= {token}"
        return (
            f"INSERT INTO pawl_fence (resource, lock_name, {column}, {other}) "
            f"VALUES ({resource}, {names[0]}, {token}, 0) {conflict} {column} = "
            f"CASE WHEN {same_lock} AND {is_highest} THEN {token} ELSE pawl_fence.{column} END"
        )

    def _check(self, mark: str, keys: list[bytes]) -> None:
        exclusive, shared, name = mark.split(" ", 2)
        owner = name.encode() if self._dialect == "sqlite" else bytes.fromhex(name)
        if owner not in keys:
            raise PawlError(
                f"{self._what}: it belongs to lock {owner.decode(errors='replace')!r}, "
                f"not to {self._key!r}. Roll back, and always use the same lock for this resource"
            )
        highest = int(exclusive) if self._shared else max(int(exclusive), int(shared))
        if self._token < highest:
            raise StaleTokenError(
                f"{self._what}: token {self._token} is stale, because the database has seen {highest}. "
                f"Roll back, and acquire {self._key!r} again",
                key=self._key,
            )

    def _text(self, name: bytes) -> str:
        if self._dialect == "postgres":
            return f"convert_from(decode('{name.hex()}', 'hex'), getdatabaseencoding())"
        if self._dialect == "mysql":
            return f"UNHEX('{name.hex()}')"
        # Leave no backslash in the literal. If the caller named the wrong dialect, another database parses
        # it, and there a backslash may escape a quote.
        return "'" + name.decode().replace("'", "''").replace("\\", "' || char(92) || '") + "'"


@contextmanager
def _upsert_may_lack_row(sql: str) -> Iterator[None]:
    """Ignore a failure to fetch the upsert's row, unless it is a database error, as in pipeline mode."""
    try:
        yield
    except Exception as error:
        if signals.is_from_handler(error):
            raise
        if not sql.startswith("INSERT") or cursors.postgres_state(error):
            raise


def _with_hint(error: Exception, dialect: str) -> Exception:
    """Add advice if the table is missing. The error keeps its type and its args, which callers test."""
    if (
        cursors.postgres_state(error) == "42P01"
        or cursors.is_mysql_error(error, 1146)
        or "no such table: pawl_fence" in str(error)
    ):
        hint = f'Create the table pawl_fence with the statement from pawlock.fence_table("{dialect}")'
        if sys.version_info >= (3, 11):
            error.add_note(hint)
        else:
            logging.getLogger("pawlock").warning(hint)
    return error
