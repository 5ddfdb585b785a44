"""SQLAlchemy's engines, sessionmakers and synchronous sessions."""

import sys
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager, suppress
from functools import partial
from typing import Any, NoReturn
from weakref import WeakSet

from .. import cursors
from ..canary import Canary, Check
from ..fence import Guard, Steps
from ..library import AsyncDatabase, Begun, Database, dialect_of, is_a
from . import asyncpg, psycopg, session_hooks
from .session_hooks import Listen

_begins_transactions: WeakSet[Any] = WeakSet()  # the engines that have shown that they don't autocommit


def recognize(db: Any, what: str) -> Database | AsyncDatabase | None:
    if is_a(db, "sqlalchemy.orm", "scoped_session"):  # such as Flask-SQLAlchemy's
        db = db()

    database: Database | AsyncDatabase
    if _is_session(db):
        database = Database(partial(_begin_in_session, db, what), partial(_refuse_unfinished, db, what))
    elif is_a(db, "sqlalchemy.engine", "Engine") or _makes_sessions(db, "__enter__"):
        database = Database(partial(_begin, db, what))
    elif is_a(db, "sqlalchemy.ext.asyncio", "AsyncEngine") or _makes_sessions(db, "__aenter__"):
        database = AsyncDatabase(partial(_begin_async, db, what))
    else:
        return None

    if engine := _engine_of(db):
        dialect_of(engine.dialect.name, what)
    return database


@contextmanager
def _begin(db: Any, what: str) -> Iterator[Begun]:
    with _alone_on_connection(db, what), ExitStack() as until_ended, db.begin() as target:
        yield _Begun(target, what, until_ended)


def _refuse_unfinished(session: Any, what: str) -> None:
    """Raise RuntimeError if the caller's session has a transaction, or changes that it has not sent.

    Ending that transaction would drop what the caller has set up on its connection, such as a tenant's
    schema. Continuing it would keep its snapshot and its now(), and let the waiters occupy the connections
    that the holder needs.
    """
    if session.new or session.deleted or any(map(session.is_modified, session.dirty)):
        raise RuntimeError(
            f"{what}: the session has changes from before the lock, which could overwrite the previous "
            "holder's. Make them inside the block"
        )
    if session.in_transaction():
        raise RuntimeError(
            f"{what}: the session is in a transaction, and the block needs a new one, which may get another "
            "connection. If you set a tenant, schema or role on the session, first move that into an "
            "after_begin listener. Then create the lock, and call session.commit() just before the with "
            "statement. Don't nest the block in a begin, or in another block: for several keys, use a multi"
        )


@contextmanager
def _begin_in_session(session: Any, what: str) -> Iterator[Begun]:
    with _alone_on_connection(session, what), ExitStack() as until_ended, session.begin():
        session.expire_all()  # Its objects lack the previous holder's changes.
        yield _Begun(session, what, until_ended)


@asynccontextmanager
async def _begin_async(db: Any, what: str) -> AsyncIterator[Begun]:
    with _alone_on_connection(db, what), ExitStack() as until_ended:
        async with db.begin() as target:
            begun = _Begun(target, what, until_ended)
            connection = await target.connection() if cursors.is_session(target) else target
            if connection.dialect.driver == "asyncpg":
                pooled = await connection.get_raw_connection()
                until_ended.enter_context(asyncpg.watch(pooled.driver_connection))
                until_ended.enter_context(asyncpg.close_if_left_open(pooled.driver_connection))
            yield begun


class _Begun(Begun):
    """The transaction of a connection or a session, synchronous or not."""

    def __init__(self, target: Any, what: str, until_ended: ExitStack) -> None:
        self._listen: Listen = partial(_listen, until_ended)
        self._is_committed: Callable[[], bool] = lambda: False
        if cursors.is_session(target):
            session = getattr(target, "sync_session", target)
            bind = session.get_bind()
            joins = _joins_test(session, bind, what)
            self._engine = bind.engine
            _allow_one_engine(session, self._engine, what, self._listen)
            self._is_committed = _watch_rollback(session, self._listen)
        else:
            joins = False
            self._engine = getattr(target, "sync_engine", target.engine)
        super().__init__(target, target, dialect_of(self._engine.dialect.name, what), in_test=joins)

    def refuse_autocommit(self, guard: Guard, cursor: Any) -> Steps[None]:
        level = cursor.connection.get_execution_options().get("isolation_level")  # It overrides the engine's.
        if level == "AUTOCOMMIT" or self._engine not in _begins_transactions:
            yield from guard.probe()
            _begins_transactions.add(self._engine)

    def prepare_commit(self, canary: Canary) -> None:
        self._prepare_commit(self.cursor, canary)

    async def prepare_commit_async(self, canary: Canary) -> None:
        await self.cursor.run_sync(self._prepare_commit, canary)

    def is_committed(self) -> bool:
        return self._is_committed()

    async def was_aborted(self, transaction_id: int) -> bool:
        """See psycopg."""
        if self._engine.dialect.driver != "psycopg" or self.in_test:
            return False

        def ask() -> bool:
            with self._engine.connect() as connection:
                connection.execution_options(isolation_level="AUTOCOMMIT")  # This saves two round trips.
                return bool(connection.exec_driver_sql(psycopg.WAS_ABORTED.format(transaction_id)).scalar())

        with suppress(Exception):
            return bool(await sys.modules["sqlalchemy.util"].greenlet_spawn(ask))
        return False

    def _prepare_commit(self, db: Any, canary: Canary) -> None:
        if not db.in_transaction():
            raise canary.ended()
        if cursors.is_session(db):
            session_hooks.prepare_commit(db, canary, self._listen)
        else:
            Check(canary).run(db)


def _joins_test(session: Any, bind: Any, what: str) -> bool:
    joins = hasattr(bind, "in_transaction") and bind.in_transaction()
    if joins and getattr(session, "join_transaction_mode", "") != "create_savepoint":
        raise RuntimeError(
            f"{what}: the session would join its connection's transaction, and not commit. Bind it to "
            'an engine. In a test that rolls back, set join_transaction_mode="create_savepoint"'
        )
    return joins


def _is_session(db: Any) -> bool:
    return is_a(db, "sqlalchemy.orm", "Session")


def _engine_of(db: Any) -> Any:
    """Return the synchronous SQLAlchemy engine of db, or None. A session class can choose its own later."""
    if _is_session(db):
        db = db.get_bind()
    elif _makes_sessions(db, "__enter__") or _makes_sessions(db, "__aenter__"):
        db = db.kw.get("bind")
    engine = getattr(db, "sync_engine", db)
    return getattr(engine, "engine", None)


def _makes_sessions(db: Any, enter: str) -> bool:
    makers = ("sqlalchemy.orm", "sessionmaker"), ("sqlalchemy.ext.asyncio", "async_sessionmaker")
    return any(is_a(db, *maker) for maker in makers) and hasattr(db.class_, enter)


_shared_connections: dict[object, object] = {}  # those that a block is using, each with a mark of that block


@contextmanager
def _alone_on_connection(db: Any, what: str) -> Iterator[None]:
    """Reject a second block on a pool that gives one connection to all callers, or to all of a thread."""
    pool = getattr(_engine_of(db), "pool", None)
    connection: object
    if is_a(pool, "sqlalchemy.pool", "StaticPool"):
        connection = pool
    elif is_a(pool, "sqlalchemy.pool", "SingletonThreadPool"):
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
