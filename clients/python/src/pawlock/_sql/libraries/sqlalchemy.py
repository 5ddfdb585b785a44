"""SQLAlchemy's engines, sessionmakers and synchronous sessions."""

import asyncio
import sys
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager, suppress
from contextvars import ContextVar
from functools import partial
from typing import Any, NoReturn
from weakref import WeakKeyDictionary, WeakSet

from .. import abort, cursors
from ..canary import Canary, Check, FailureCheck, LateCheck
from ..fence import Guard, Steps
from ..library import TOO_LATE, AsyncDatabase, Begun, Database, dialect_of, is_a, require
from . import asyncpg

MAX_FLUSHES = 100  # as in SQLAlchemy's commit

# Registers a hook. The arguments are a session, the name of its event, and the hook.
Listen = Callable[[Any, str, Callable[..., None]], None]

_begins_transactions: WeakSet[Any] = WeakSet()  # the engines that have shown that they don't autocommit
_shared_connections: dict[object, object] = {}  # those that a block is using, each with a mark of that block
_ending: ContextVar[object] = ContextVar("pawlock_ending")  # the mark of the block that this task is ending


def recognize(db: Any, what: str) -> Database | AsyncDatabase | None:
    if is_a(db, "sqlalchemy.orm", "scoped_session"):  # such as Flask-SQLAlchemy's
        db = db()

    if is_a(db, "sqlalchemy.orm", "Session"):
        _refuse_unknown(db, db.get_bind(), what)
        return Database(partial(_begin_in_session, db, what), partial(_refuse_unfinished, db, what))

    if _makes_sessions(db):
        unused = db()  # It shows the settings, and takes no connection.
        is_async = is_a(unused, "sqlalchemy.ext.asyncio", "AsyncSession")
        session = unused.sync_session if is_async else unused
        bind = session.bind
    elif is_a(db, "sqlalchemy.ext.asyncio", "AsyncEngine"):
        is_async, session, bind = True, None, db.sync_engine
    elif is_a(db, "sqlalchemy.engine", "Engine"):
        is_async, session, bind = False, None, db
    else:
        return None

    _refuse_unknown(session, bind, what)
    # The blocks of a test are only savepoints, which may be nested.
    pool = None if bind is None or _creates_savepoints(session) else bind.engine.pool
    if is_async:
        return AsyncDatabase(partial(_begin_async, db, pool, what))
    return Database(partial(_begin, db, pool, what))


def _makes_sessions(db: Any) -> bool:
    makers = ("sqlalchemy.orm", "sessionmaker"), ("sqlalchemy.ext.asyncio", "async_sessionmaker")
    return any(is_a(db, *maker) for maker in makers)


def _refuse_unknown(session: Any, bind: Any, what: str) -> None:
    """Raise TypeError if pawl can't fence this. An engine has no session, and a session may have no bind."""
    if session is not None:
        require("SQLAlchemy", session, ["dispatch"], what)
        require("SQLAlchemy", session.dispatch, ["before_commit"], what)
    if bind is not None:
        dialect_of(bind.dialect.name, what)
        if bind.dialect.driver == "asyncpg":
            asyncpg.require_private_members(what)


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
def _begin(db: Any, pool: Any, what: str) -> Iterator[Begun]:
    with _alone_on_connection(pool, what), ExitStack() as until_ended, db.begin() as target:
        begun = _Begun(target, target, what, until_ended)
        try:
            yield begun
        finally:
            begun.discard_work_after_refusal()


@contextmanager
def _begin_in_session(session: Any, what: str) -> Iterator[Begun]:
    pool = session.get_bind().engine.pool
    with _alone_on_connection(pool, what), ExitStack() as until_ended, session.begin():
        session.expire_all()  # Its objects lack the previous holder's changes.
        begun = _Begun(session, session, what, until_ended)
        try:
            yield begun
        except BaseException:
            begun.discard_work_after_refusal()
            if not session.is_active:  # After a refused commit, its objects would keep their changes.
                session.rollback()
            raise


@asynccontextmanager
async def _begin_async(db: Any, pool: Any, what: str) -> AsyncIterator[Begun]:
    with _alone_on_connection(pool, what), ExitStack() as until_ended:
        async with db.begin() as target:
            begun = await target.run_sync(_AsyncBegun, target, what, until_ended)
            if begun.driver == "asyncpg":
                until_ended.enter_context(asyncpg.watch(begun.driver_connection()))
                until_ended.enter_context(asyncpg.close_if_left_open(begun.driver_connection()))

            try:
                yield begun
            except BaseException:
                await begun.roll_back()
                raise


class _Begun(Begun):
    """The transaction of db, a synchronous connection or session. target is db, or its async wrapper.

    It refuses a commit until the last check has passed. The other libraries refuse one by themselves.
    """

    def __init__(self, db: Any, target: Any, what: str, until_ended: ExitStack) -> None:
        self._db = db
        self._what = what
        self._listen: Listen = partial(_listen, until_ended)
        self._may_commit = False
        self._has_begun_commit = False
        self._has_refused_commit = False
        self._is_committed: Callable[[], bool] = lambda: False

        bind = db.get_bind() if cursors.is_session(db) else db
        dialect = dialect_of(bind.dialect.name, what)
        in_test = False
        if cursors.is_session(db):
            in_test = _joins_test(db, bind, what)
            _allow_one_engine(db, bind.engine, what, self._listen)
            self._is_committed = _watch_rollback(db, self._listen)
        super().__init__(target, target, dialect, in_test)

        self._engine = bind.engine
        self._connection = db.connection() if cursors.is_session(db) else db
        self._pooled = self._connection.connection
        self._listen_to_connection = partial(_listen_to_connection, until_ended, self._connection)
        self._listen_to_connection("commit", self._before_commit)
        self._listen_to_connection("prepare_twophase", self._before_prepare)

    def refuse_autocommit(self, guard: Guard, cursor: Any) -> Steps[None]:
        level = cursor.connection.get_execution_options().get("isolation_level")  # It overrides the engine's.
        if level == "AUTOCOMMIT" or self._engine not in _begins_transactions:
            yield from guard.probe()
            _begins_transactions.add(self._engine)

    def driver_connection(self) -> Any:
        return self._pooled.driver_connection  # It is gone once the connection has returned to the pool.

    def prepare_commit(self, canary: Canary) -> None:
        self._check(canary)
        self._allow_commit()

    def check_failure(self, check: FailureCheck) -> None:
        if self._has_refused_commit or not self._connection.in_transaction():  # No rollback would follow.
            return
        # Releasing the canary would release the open savepoints too, which SQLAlchemy has yet to roll back.
        if self.dialect != "postgres" and self._connection.in_nested_transaction():
            return
        check.run(self._connection)

    def is_committed(self) -> bool:
        return self._is_committed()

    def discard_work_after_refusal(self) -> None:
        """Roll back what the block has sent directly to the driver since it caught a refused commit."""
        if self._has_refused_commit and self._pooled.is_valid:
            with suppress(Exception):  # The connection is then closed, and the block's error matters more.
                self._roll_back_driver()

    def _check(self, canary: Canary) -> None:
        if self._has_refused_commit:  # The block has caught that error.
            raise self._early_commit()
        if not self._db.in_transaction():
            raise canary.ended()

        if cursors.is_session(self._db):
            _check_session(self._db, canary, self._listen)
        else:
            Check(canary).run(self._db)

    def _allow_commit(self) -> None:
        if self._has_refused_commit:  # A hook or another task has tried during the check.
            raise self._early_commit()
        self._may_commit = True

    def _before_commit(self, _connection: Any) -> None:
        if self._may_commit:
            self._has_begun_commit = True
            return

        self._has_refused_commit = True
        self._discard_work()
        raise self._early_commit()

    def _discard_work(self) -> None:
        """Roll back now. After a failed commit, SQLAlchemy would return the open transaction to the pool."""
        self._roll_back_driver()

    def _roll_back_driver(self) -> None:
        try:
            self._pooled.rollback()
        except BaseException as error:
            self._connection.invalidate(error)
            raise

    def _before_prepare(self, _connection: Any, _xid: object) -> None:
        """Like _before_commit, for a session with twophase=True, which rolls back by itself."""
        if not self._may_commit:
            self._has_refused_commit = True
            raise self._early_commit()
        self._has_begun_commit = True

    def _early_commit(self) -> RuntimeError:
        return RuntimeError(
            f"{self._what}: a commit inside the block could store half of its work, so nothing is committed. "
            "The block commits at its end. Remove that commit, or replace it with session.flush()"
        )


class _AsyncBegun(_Begun):
    """A transaction whose connection other tasks can use while the block ends.

    One of them can also try to commit. Its refusal and the block's end must not roll back at the same time,
    because that breaks the connection of some drivers. Whichever comes first does it.
    """

    def __init__(self, db: Any, target: Any, what: str, until_ended: ExitStack) -> None:
        super().__init__(db, target, what, until_ended)
        self.driver: str = self._engine.dialect.driver
        self._tasks = _BlockTasks(what)
        self._async_engine: Any = None  # prepare_commit_async sets it
        self._is_lent = False
        self._is_rolling_back = False
        self._refusal: asyncio.Event | None = None  # if a refusal came first. It is set after its rollback

    @contextmanager
    def lend(self) -> Iterator[Any]:
        self._listen_to_connection("before_cursor_execute", self._tasks.start_statement)
        self._is_lent = True
        yield self.target

    async def prepare_commit_async(self, canary: Canary) -> None:
        self._tasks.exempt_current()
        await self.target.run_sync(lambda _: self.prepare_commit(canary))

        connection = await self.target.connection() if cursors.is_session(self.target) else self.target
        self._async_engine = connection.engine

    async def check_failure_async(self, check: FailureCheck) -> None:
        self._is_rolling_back = True  # roll_back follows.
        self._tasks.shut_out()
        self._tasks.exempt_current()
        await self.target.run_sync(lambda _: self.check_failure(check))

    async def roll_back(self) -> None:
        """End a block that has failed, after the statements that other tasks have queued."""
        self._may_commit = False
        if self._refusal:
            await self._refusal.wait()
            await self.target.run_sync(lambda _: self.discard_work_after_refusal())
        elif self._is_lent:
            self._is_rolling_back = True
            await self.target.run_sync(self._roll_back)

    async def was_aborted(self, transaction_id: int) -> bool:
        if self.in_test:
            return False
        if not self._has_begun_commit:  # Another task has rolled back, which SQLAlchemy accepts in silence.
            return True
        if self.driver != "psycopg":
            return False

        # psycopg also queues the statements that bypass SQLAlchemy, which are not counted. AUTOCOMMIT would
        # save two round trips here, but SQLAlchemy would then replace the connection's own isolation level.
        errors = sys.modules["sqlalchemy.exc"]
        with suppress(errors.DBAPIError, errors.TimeoutError):
            async with self._async_engine.connect() as connection:
                result = await connection.exec_driver_sql(abort.WAS_ABORTED.format(transaction_id))
                return bool(result.scalar())
        return False

    def _check(self, canary: Canary) -> None:
        late_check = LateCheck(canary, self._tasks.count)
        super()._check(canary)
        late_check.run(self._connection)
        self._tasks.shut_out()

    def _roll_back(self, db: Any) -> None:
        self._stop_tasks()
        if self._has_refused_commit:  # meanwhile, so SQLAlchemy would send no rollback
            super()._discard_work()
        db.rollback()  # An async session's own exit would first let the other tasks run.

    def _discard_work(self) -> None:
        if self._is_rolling_back or self._refusal:
            return

        self._refusal = asyncio.Event()
        try:
            self._stop_tasks()
            super()._discard_work()
        finally:
            self._refusal.set()

    def _stop_tasks(self) -> None:
        self._tasks.shut_out()
        self._tasks.exempt_current()

        # This waits for the statements in the queue. On PostgreSQL, it also stops a task that sends its
        # statements directly to the driver.
        if not self.in_test and self._connection.in_transaction():
            with suppress(Exception):  # The block's own error matters more.
                self._connection.exec_driver_sql(abort.FAIL if self.dialect == "postgres" else "SELECT 0")


class _BlockTasks:
    """Counts the statements of a block's tasks, and refuses them once it is too late.

    The driver queues them. One could fail between the last check and the commit, or follow the rollback and
    commit with the pool's next user.
    """

    def __init__(self, what: str) -> None:
        self._what = what
        self._mark = object()
        self._statements = 0
        self._is_over = False

    def exempt_current(self) -> None:
        """Ignore the statements of the task that ends the block, and so those of its hooks."""
        _ending.set(self._mark)

    def start_statement(self, *_: object) -> None:
        if _ending.get(None) is self._mark:
            return
        if self._is_over:
            raise RuntimeError(f"{self._what}: {TOO_LATE}")
        self._statements += 1

    def count(self) -> int:
        return self._statements

    def shut_out(self) -> None:
        self._is_over = True


def _check_session(session: Any, canary: Canary, listen: Listen) -> None:
    """Check a session just before its commit, after all of the application's hooks."""
    _flush(session)  # The commit would do so, but only after the last check of the lock.
    # Committing a savepoint that is still open also runs hooks.
    has_hooks = bool(session.dispatch.before_commit) or session.in_nested_transaction()
    Check(canary, again=has_hooks).run(session)
    if has_hooks:  # A hook can swallow a SQL error too, so check again in a hook that runs last.
        _check_after_hooks(session, canary, listen)


def _check_after_hooks(db: Any, canary: Canary, listen: Listen) -> None:
    """Repeat the check at the commit, but not when a hook commits its own savepoint.

    before_commit fires for both. If a savepoint is left open, it fires twice inside that savepoint: first
    for the commit, and then for the savepoint.
    """
    seen_savepoints = set()
    connection = db.connection()  # The session rejects SQL inside the with block of an ended savepoint.

    def check(session: Any) -> None:
        _flush(session)
        Check(canary).run(connection)

    def before_commit(session: Any) -> None:
        savepoint = session.get_nested_transaction()
        if savepoint is None:
            check(session)
        elif savepoint in seen_savepoints:
            check(session)
            _check_after_savepoints(session, listen, check)
        seen_savepoints.add(savepoint)

    listen(db, "before_commit", before_commit)


def _check_after_savepoints(db: Any, listen: Listen, check: Callable[[Any], None]) -> None:
    """Call check when the outermost open savepoint has committed, and the hooks for its end have run."""
    committed = set()

    def after_end(session: Any, ended: Any) -> None:
        if ended in committed and not session.in_nested_transaction():
            check(session)

    listen(db, "after_commit", lambda session: committed.add(session.get_nested_transaction()))
    listen(db, "after_transaction_end", after_end)


def _flush(session: Any) -> None:
    """Flush until no write is pending, so that no flush hook runs after the check. A hook can add writes."""
    for _ in range(MAX_FLUSHES):
        session.flush()
        if not (session.new or session.dirty or session.deleted):
            return


def _joins_test(session: Any, bind: Any, what: str) -> bool:
    joins = hasattr(bind, "in_transaction") and bind.in_transaction()
    if joins and not _creates_savepoints(session):
        raise RuntimeError(
            f"{what}: the session would join its connection's transaction, and not commit. Bind it to "
            'an engine. In a test that rolls back, set join_transaction_mode="create_savepoint"'
        )
    return joins


def _creates_savepoints(session: Any) -> bool:
    return getattr(session, "join_transaction_mode", "") == "create_savepoint"  # SQLAlchemy 1.4 lacks it.


@contextmanager
def _alone_on_connection(pool: Any, what: str) -> Iterator[None]:
    """Reject a second block on a pool that gives one connection to all callers, or to all of a thread."""
    connection: object
    if is_a(pool, "sqlalchemy.pool", "StaticPool"):
        connection = pool
    elif is_a(pool, "sqlalchemy.pool", "SingletonThreadPool"):
        connection = pool, threading.get_ident()
    else:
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


def _listen_to_connection(
    until_ended: ExitStack, connection: Any, event: str, hook: Callable[..., None]
) -> None:
    try:
        _listen(until_ended, connection, event, hook)
    except sys.modules["sqlalchemy.exc"].InvalidRequestError:
        # In SQLAlchemy 1.4, a connection takes no hook if its engine comes from execution_options.
        until_ended.enter_context(_relay_of(connection.engine, event).passing(connection, hook))


class _Relay:
    """A hook on an engine, which calls the hooks of one connection.

    It stays on the engine, because removing it would fail another thread that is calling the engine's hooks.
    """

    def __init__(self) -> None:
        self._hooks: list[tuple[Any, Callable[..., None]]] = []

    @contextmanager
    def passing(self, connection: Any, hook: Callable[..., None]) -> Iterator[None]:
        self._hooks.append((connection, hook))
        try:
            yield
        finally:
            self._hooks.remove((connection, hook))

    def call(self, connection: Any, *args: object) -> None:
        for owner, hook in self._hooks.copy():
            if owner is connection:
                hook(connection, *args)


_relays: WeakKeyDictionary[Any, dict[str, _Relay]] = WeakKeyDictionary()  # by engine and event
_relays_mutex = threading.Lock()


def _relay_of(engine: Any, event: str) -> _Relay:
    with _relays_mutex:
        relays = _relays.setdefault(engine, {})
        if event not in relays:
            relays[event] = _Relay()
            sys.modules["sqlalchemy.event"].listen(engine, event, relays[event].call)
        return relays[event]


def _listen(until_ended: ExitStack, db: Any, event: str, hook: Callable[..., None]) -> None:
    """Add a hook, and remove it after the transaction, because the caller may reuse the session."""
    events = sys.modules["sqlalchemy.event"]

    def remove() -> None:
        if events.contains(db, event, hook):  # A hook that was added twice is registered once.
            events.remove(db, event, hook)

    events.listen(db, event, hook)
    until_ended.callback(remove)
