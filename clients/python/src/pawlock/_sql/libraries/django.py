"""Django's connections.

A block's reads are kept off a replica, which may lack the previous holder's write. The fence can't detect
that. Only TEST's MIRROR says that a database is a replica: another database can have the same NAME, and a
router can send all writes to the default.
"""

import sys
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from typing import Any

from ..canary import FailureCheck
from ..library import Begun, Database, dialect_of, require


def recognize(db: Any, what: str) -> Database | None:
    # django.db.connection is a proxy, so its class says nothing.
    is_connection = all(isinstance(getattr(db, name, None), str) for name in ("alias", "vendor"))
    if not is_connection or "django.db" not in sys.modules:
        return None

    require("Django", sys.modules["django.db"].router, ["routers"], what)
    if db != sys.modules["django.db"].connections[db.alias]:
        raise TypeError(
            f"{what}: Django's models and transactions don't use this connection here. "
            f"Pass django.db.connections[{db.alias!r}]"
        )
    return Database(partial(_begin, db, dialect_of(db.vendor, what), what))


@contextmanager
def _begin(connection: Any, dialect: str, what: str) -> Iterator[Begun]:
    nested = _is_in_atomic_block(connection.alias)
    if not nested and not connection.get_autocommit():
        raise RuntimeError(f"{what}: autocommit is off, so Django would not commit this block. Turn it on")

    # A durable block rejects an enclosing atomic block, unless a Django TestCase opened it.
    atomic = sys.modules["django.db.transaction"].atomic(using=connection.alias, durable=True)
    with ExitStack() as stack:
        stack.enter_context(_reading_from(connection.alias, what))  # This also covers the commit hooks.
        try:
            stack.enter_context(atomic)
        except RuntimeError as error:
            if not nested:
                raise
            raise RuntimeError(
                f"{what}: an enclosing atomic block would commit after the release. Move the lock out of "
                "it. With ATOMIC_REQUESTS, decorate the view with transaction.non_atomic_requests"
            ) from error

        with connection.cursor() as cursor:
            begun = _Begun(connection, cursor, dialect, in_test=nested)
            if not nested:  # A test may count the hooks.
                connection.on_commit(begun.note_commit)
            yield begun


def _is_in_atomic_block(alias: str) -> bool:
    transaction = sys.modules["django.db.transaction"]
    try:
        transaction.get_rollback(alias)
    except transaction.TransactionManagementError:
        return False
    return True


class _Begun(Begun):
    _is_committed = False

    def driver_connection(self) -> Any:
        return self.cursor.connection

    def check_failure(self, check: FailureCheck) -> None:
        # Django's own cursor refuses statements once the block is marked for rollback.
        with closing(self.driver_connection().cursor()) as cursor:
            check.run(cursor)

    def note_commit(self) -> None:
        self._is_committed = True

    def is_committed(self) -> bool:
        return self._is_committed


class _Block:
    """An open block, with its reads and writes of the models for whose writes no router names an alias."""

    def __init__(self, connection: Any, what: str) -> None:
        self.connection = connection  # It belongs to one thread.
        self._what = what
        self._read_elsewhere: dict[Any, str] = {}
        self._written: set[Any] = set()

    def note_read_elsewhere(self, model: Any, alias: str) -> None:
        self._read_elsewhere[model] = alias
        if model in self._written:
            raise self.unclear_read(model, alias)

    def note_write(self, model: Any) -> None:
        self._written.add(model)
        self.refuse_if_read_elsewhere(model)

    def refuse_if_read_elsewhere(self, model: Any) -> None:
        if model in self._read_elsewhere:
            raise self.unclear_read(model, self._read_elsewhere[model])

    def unclear_read(self, model: Any, alias: str) -> RuntimeError:
        fenced = self.connection.alias
        return RuntimeError(
            f"{self._what}: {model.__name__} is written to {fenced!r}, but read from {alias!r}, which may be "
            f'behind. If that is a replica, add "TEST": {{"MIRROR": "{fenced}"}} to its settings, and the '
            f"block reads from {fenced!r}. Otherwise let db_for_write return {alias!r} for this model, or "
            "choose with using()"
        )


_blocks: list[_Block] = []  # those of all threads


@contextmanager
def _reading_from(alias: str, what: str) -> Iterator[None]:
    """Within the block, move this thread's reads from the replicas of alias to that database."""
    db = sys.modules["django.db"]
    routers = db.router.routers
    if routers and not any(isinstance(router, _Router) for router in routers):
        db.router.routers = [_Router(), *routers]

    block = _Block(db.connections[alias], what)
    _blocks.append(block)
    try:
        yield
    finally:
        _blocks.remove(block)


class _Router:
    """A router that precedes those of the application, and has no opinion outside a block."""

    def db_for_read(self, model: Any, **hints: Any) -> str | None:
        blocks = _own_blocks()
        if not blocks:
            return None

        reader = _ask_routers("db_for_read", model, hints)
        chosen = reader or _fallback(hints)
        if chosen in blocks:
            return chosen

        try:
            writer = _ask_routers("db_for_write", model, hints)
        except Exception:  # noqa: BLE001 - a router may reject writes to this model
            return chosen

        primary = _primary_of(chosen)
        if primary in blocks and writer in (primary, None):
            return primary
        if writer in blocks:
            raise blocks[writer].unclear_read(model, chosen)

        if reader and not writer:  # Only a write can show that the model lives in a fenced database too.
            for block in blocks.values():
                block.note_read_elsewhere(model, chosen)
        return chosen  # It is another database, such as a warehouse or another shard.

    def db_for_write(self, model: Any, **hints: Any) -> str | None:
        blocks = _own_blocks()
        if not blocks:
            return None

        if writer := _ask_routers("db_for_write", model, hints):
            return writer

        chosen = _fallback(hints)
        if chosen in blocks:
            blocks[chosen].note_write(model)
        else:  # Django saves an object where it was read, which would be the replica.
            for block in blocks.values():
                block.refuse_if_read_elsewhere(model)
        return chosen


def _own_blocks() -> dict[str, _Block]:
    """Return the open blocks of this thread, by alias."""
    connections = sys.modules["django.db"].connections
    own = [block for block in _blocks.copy() if connections[block.connection.alias] is block.connection]
    return {block.connection.alias: block for block in own}


def _ask_routers(method: str, model: Any, hints: dict[str, Any]) -> str | None:
    """Return the first alias that one of the application's routers names."""
    for router in sys.modules["django.db"].router.routers:
        if isinstance(router, _Router) or not hasattr(router, method):
            continue
        alias: str | None = getattr(router, method)(model, **hints)
        if alias:
            return alias
    return None


def _fallback(hints: dict[str, Any]) -> str:
    """Return the alias that Django uses if no router names one. Its manual documents this rule and _state."""
    instance = hints.get("instance")
    own: str | None = None if instance is None else instance._state.db
    return own or "default"


def _primary_of(alias: str) -> str | None:
    settings = sys.modules["django.conf"].settings.DATABASES.get(alias, {})
    primary: str | None = settings.get("TEST", {}).get("MIRROR")
    return primary
