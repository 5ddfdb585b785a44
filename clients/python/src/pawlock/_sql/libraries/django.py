"""Django's connections.

A block's reads are kept off a replica, which may lack the previous holder's write. The fence can't detect
that.
"""

import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from typing import Any

from ..library import Begun, Database, dialect_of

_fenced: list[Any] = []  # the connections of all open blocks. Each belongs to one thread


def recognize(db: Any, what: str) -> Database | None:
    if not isinstance(getattr(db, "in_atomic_block", None), bool):  # django.db.connection is a proxy.
        return None
    return Database(partial(_begin, db, dialect_of(db.vendor, what), what))


class _Begun(Begun):
    _is_committed = False

    def note_commit(self) -> None:
        self._is_committed = True

    def is_committed(self) -> bool:
        return self._is_committed


@contextmanager
def _begin(connection: Any, dialect: str, what: str) -> Iterator[Begun]:
    nested = connection.in_atomic_block
    if not nested and not connection.get_autocommit():
        raise RuntimeError(f"{what}: autocommit is off, so Django would not commit this block. Turn it on")
    # A durable block rejects an enclosing atomic block, unless a Django TestCase opened it.
    atomic = sys.modules["django.db.transaction"].atomic(using=connection.alias, durable=True)
    with ExitStack() as stack:
        stack.enter_context(_reading_from(connection.alias))  # This also covers the commit hooks.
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


@contextmanager
def _reading_from(alias: str) -> Iterator[None]:
    """Within the block, move this thread's reads from the replicas of alias to that database."""
    db = sys.modules["django.db"]
    routers = db.router.routers
    if routers and not any(isinstance(router, _Router) for router in routers):
        db.router.routers = [_Router(), *routers]

    connection = db.connections[alias]
    _fenced.append(connection)
    try:
        yield
    finally:
        _fenced.remove(connection)


class _Router:
    """A router that precedes those of the application, and has no opinion outside a block."""

    def db_for_read(self, model: Any, **hints: Any) -> str | None:
        db = sys.modules["django.db"]
        fenced = [one.alias for one in _fenced.copy() if db.connections[one.alias] is one]
        if not fenced:
            return None

        theirs = type(db.router)([router for router in db.router.routers if router is not self])
        chosen: str = theirs.db_for_read(model, **hints)
        if chosen in fenced:
            return chosen
        for alias in fenced:
            if (
                _is_replica(db.connections.databases, chosen, alias)
                and _writer(theirs, model, hints) == alias
            ):
                return str(alias)
        return chosen  # It is another database, such as a warehouse or another shard.


def _is_replica(databases: Any, alias: str, primary: str) -> bool:
    settings = databases.get(alias, {})
    has_same_name = settings.get("NAME") == databases[primary]["NAME"]
    is_mirror = settings.get("TEST", {}).get("MIRROR") == primary
    return bool(has_same_name or is_mirror)


def _writer(router: Any, model: Any, hints: dict[str, Any]) -> object:
    try:
        return router.db_for_write(model, **hints)
    except Exception:  # noqa: BLE001 - a router may reject writes to this model
        return None
