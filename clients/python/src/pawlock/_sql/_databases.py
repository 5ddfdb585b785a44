"""How Lock.transaction begins and commits with each library.

It accepts only objects that give it a new transaction. A cursor or a driver's connection may be in its
caller's transaction, which would commit after the release, or never.
"""

import sys
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import (
    AbstractAsyncContextManager,
    AbstractContextManager,
    ExitStack,
    asynccontextmanager,
    contextmanager,
)
from functools import partial
from typing import Any, NamedTuple, NoReturn

from . import _asyncpg, _cursors, _psycopg, _replicas

# The keys are the names that SQLAlchemy and Django use.
DIALECTS = {"postgresql": "postgres", "mysql": "mysql", "mariadb": "mysql", "sqlite": "sqlite"}

# Registers a hook. The arguments are a session, the name of a SQLAlchemy event, and the hook.
Listen = Callable[[Any, str, Callable[..., None]], None]


class Begun(NamedTuple):
    target: Any  # what the caller's block gets
    cursor: Any  # what Lease.fence would take
    dialect: str
    in_test: bool = False  # whether this is only a savepoint in a transaction that a test rolls back
    listen: Listen | None = None  # adds a hook until the transaction has ended, if target is a session
    engine: Any = None  # SQLAlchemy's, which may be set to autocommit
    is_committed: Callable[[], bool] = lambda: False  # after an error, whether it came from a later hook
    was_aborted: Callable[[int], Awaitable[bool]] | None = None  # asks whether a commit was a rollback
    lend: Callable[[], AbstractContextManager[Any]] | None = None  # if set, the block gets its result


# Each takes the database, and a prefix for its error messages.
Begin = Callable[[Any, str], AbstractContextManager[Begun]]
AsyncBegin = Callable[[Any, str], AbstractAsyncContextManager[Begun]]


def begin_of(db: Any) -> Begin | None:
    if _is(db, "sqlalchemy.engine", "Engine") or _makes_sessions(db, "__enter__"):
        return _sqlalchemy
    if is_used_session(db):
        return _used_session
    if _is(db, "psycopg_pool", "ConnectionPool"):
        return _psycopg_pool
    is_django = isinstance(getattr(db, "in_atomic_block", None), bool)  # django.db.connection is a proxy
    return _django if is_django else None


def async_begin_of(db: Any) -> AsyncBegin | None:
    if _is(db, "sqlalchemy.ext.asyncio", "AsyncEngine") or _makes_sessions(db, "__aenter__"):
        return _async_sqlalchemy
    if _is(db, "psycopg_pool", "AsyncConnectionPool"):
        return _async_psycopg_pool
    return _asyncpg_pool if _is(db, "asyncpg", "Pool") else None


def unwrap(db: Any) -> Any:
    """Return the current session of a scoped_session, such as Flask-SQLAlchemy's, and otherwise db."""
    return db() if _is(db, "sqlalchemy.orm", "scoped_session") else db


def is_used_session(db: Any) -> bool:
    return _is(db, "sqlalchemy.orm", "Session")


def refuse_unsupported(db: Any, what: str) -> None:
    """Raise TypeError if db is known to be a database that pawl can't fence. This needs no connection."""
    if begin_of(db) is _django:
        _dialect(db.vendor, what)
    elif engine := _engine_of(db):
        _dialect(engine.dialect.name, what)


def _engine_of(db: Any) -> Any:
    """Return the synchronous SQLAlchemy engine of db, or None. A session class can choose its own later."""
    if is_used_session(db):
        db = db.get_bind()
    elif _makes_sessions(db, "__enter__") or _makes_sessions(db, "__aenter__"):
        db = db.kw.get("bind")
    engine = getattr(db, "sync_engine", db)
    return getattr(engine, "engine", None)


def _is(db: Any, module: str, name: str) -> bool:
    return isinstance(db, getattr(sys.modules.get(module), name, ()))


def _makes_sessions(db: Any, enter: str) -> bool:
    makers = ("sqlalchemy.orm", "sessionmaker"), ("sqlalchemy.ext.asyncio", "async_sessionmaker")
    return any(_is(db, *maker) for maker in makers) and hasattr(db.class_, enter)


@contextmanager
def _sqlalchemy(db: Any, what: str) -> Iterator[Begun]:
    with _alone_on_connection(db, what), ExitStack() as until_ended, db.begin() as target:
        yield _begun_in_sqlalchemy(target, what, until_ended)


@contextmanager
def _used_session(session: Any, what: str) -> Iterator[Begun]:
    with _alone_on_connection(session, what), ExitStack() as until_ended, session.begin():
        yield _begun_in_sqlalchemy(session, what, until_ended)


@asynccontextmanager
async def _async_sqlalchemy(db: Any, what: str) -> AsyncIterator[Begun]:
    with _alone_on_connection(db, what), ExitStack() as until_ended:
        async with db.begin() as target:
            begun = _begun_in_sqlalchemy(target, what, until_ended)
            connection = await target.connection() if _cursors.is_session(target) else target
            if connection.dialect.driver == "asyncpg":
                pooled = await connection.get_raw_connection()
                until_ended.enter_context(_asyncpg.watch(pooled.driver_connection))
                until_ended.enter_context(_asyncpg.close_if_left_open(pooled.driver_connection))
            elif connection.dialect.driver == "psycopg" and not begun.in_test:
                begun = begun._replace(was_aborted=partial(_psycopg.was_aborted_in_engine, begun.engine))
            yield begun


_shared_connections: dict[object, object] = {}  # those that a block is using, each with a mark of that block


@contextmanager
def _alone_on_connection(db: Any, what: str) -> Iterator[None]:
    """Reject a second block on a pool that gives one connection to all callers, or to all of a thread."""
    pool = getattr(_engine_of(db), "pool", None)
    connection: object
    if _is(pool, "sqlalchemy.pool", "StaticPool"):
        connection = pool
    elif _is(pool, "sqlalchemy.pool", "SingletonThreadPool"):
        connection = pool, threading.get_ident()
    else:
        connection = None
    if connection is None or _is_bound_for_test(db):
        yield
        return

    mark = object()
    if _shared_connections.setdefault(connection, mark) is not mark:
        raise RuntimeError(
            f"{what}: another block is using the only connection of this {type(pool).__name__}, and they "
            "would commit each other's writes. Use a QueuePool, or one block with a multi"
        )
    try:
        yield
    finally:
        del _shared_connections[connection]


def _is_bound_for_test(db: Any) -> bool:
    """Report whether db is a sessionmaker whose blocks are only savepoints, which may be nested."""
    return bool(getattr(db, "kw", {}).get("join_transaction_mode") == "create_savepoint")


def _begun_in_sqlalchemy(target: Any, what: str, until_ended: ExitStack) -> Begun:
    if not _cursors.is_session(target):
        engine = getattr(target, "sync_engine", target.engine)
        return Begun(target, target, _dialect(engine.dialect.name, what), engine=engine)

    session = getattr(target, "sync_session", target)
    bind = session.get_bind()
    joins = hasattr(bind, "in_transaction") and bind.in_transaction()
    if joins and getattr(session, "join_transaction_mode", "") != "create_savepoint":
        raise RuntimeError(
            f"{what}: the session would join its connection's transaction, and not commit. Bind it to "
            'an engine. In a test that rolls back, set join_transaction_mode="create_savepoint"'
        )

    listen = partial(_listen, until_ended)
    _allow_one_engine(session, bind.engine, what, listen)
    dialect = _dialect(bind.dialect.name, what)
    return Begun(target, target, dialect, joins, listen, bind.engine, _watch_rollback(session, listen))


def _watch_rollback(session: Any, listen: Listen) -> Callable[[], bool]:
    """Return Begun.is_committed. A session rolls back after a failed commit, but not after a later hook."""
    rollbacks = []

    def note(_session: Any) -> None:
        if not session.in_nested_transaction():
            rollbacks.append(True)

    listen(session, "after_rollback", note)
    return lambda: not rollbacks


def _allow_one_engine(session: Any, fenced: Any, what: str, listen: Listen) -> None:
    """Reject any other engine: it could commit after the fenced one, and overwrite the next holder's work."""

    def reject(_session: Any) -> NoReturn:
        raise RuntimeError(
            f"{what}: the session uses a second engine, but only its default engine is fenced. "
            "Pass a sessionmaker that is bound to the engine that you write to"
        )

    def check(session: Any, _transaction: Any, connection: Any) -> None:
        if connection.engine is not fenced:
            # The session keeps the connection, so work that catches the error could use it after all.
            listen(session, "before_commit", reject)
            reject(session)

    listen(session, "after_begin", check)


def _listen(until_ended: ExitStack, session: Any, event: str, hook: Callable[..., None]) -> None:
    """Add a hook, and remove it after the transaction, because the caller may reuse the session."""
    events = sys.modules["sqlalchemy.event"]

    def remove() -> None:
        if events.contains(session, event, hook):  # A hook that was added twice is registered once.
            events.remove(session, event, hook)

    events.listen(session, event, hook)
    until_ended.callback(remove)


@contextmanager
def _django(connection: Any, what: str) -> Iterator[Begun]:
    nested = connection.in_atomic_block
    if not nested and not connection.get_autocommit():
        raise RuntimeError(f"{what}: autocommit is off, so Django would not commit this block. Turn it on")
    # A durable block rejects an enclosing atomic block, unless a Django TestCase opened it.
    atomic = sys.modules["django.db.transaction"].atomic(using=connection.alias, durable=True)
    with ExitStack() as stack:
        stack.enter_context(_replicas.reading_from(connection.alias))  # This also covers the commit hooks.
        try:
            stack.enter_context(atomic)
        except RuntimeError as error:
            if not nested:
                raise
            raise RuntimeError(
                f"{what}: an enclosing atomic block would commit after the release. Move the lock out of "
                "it. With ATOMIC_REQUESTS, decorate the view with transaction.non_atomic_requests"
            ) from error

        commits = []
        if not nested:  # A test may count the hooks.
            connection.on_commit(lambda: commits.append(True))
        with connection.cursor() as cursor:
            dialect = _dialect(connection.vendor, what)
            yield Begun(connection, cursor, dialect, nested, is_committed=lambda: bool(commits))


def _dialect(name: str, what: str) -> str:
    if name not in DIALECTS:
        raise TypeError(
            f"{what}: pawl fences PostgreSQL, MySQL and SQLite, but not {name}. Begin your own transaction "
            "inside the lock, and compare lease.token with a column of your row"
        )
    return DIALECTS[name]


@contextmanager
def _psycopg_pool(pool: Any, _what: str) -> Iterator[Begun]:
    with pool.connection() as connection, connection.transaction(), _tuple_cursor(connection) as cursor:
        yield Begun(connection, cursor, "postgres")


@asynccontextmanager
async def _async_psycopg_pool(pool: Any, what: str) -> AsyncIterator[Begun]:
    async with pool.connection() as connection, connection.transaction(), _tuple_cursor(connection) as cursor:
        loan = _psycopg.Loan(pool, connection, what)
        yield Begun(connection, cursor, "postgres", was_aborted=loan.was_aborted, lend=loan.lend)


def _tuple_cursor(connection: Any) -> Any:
    return connection.cursor(row_factory=sys.modules["psycopg.rows"].tuple_row)


@asynccontextmanager
async def _asyncpg_pool(pool: Any, _what: str) -> AsyncIterator[Begun]:
    async with _asyncpg.borrow(pool) as connection, connection.transaction():
        yield Begun(connection, connection, "postgres", lend=partial(_asyncpg.lend, connection))
