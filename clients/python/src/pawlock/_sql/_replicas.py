"""Keeps Django's reads off a replica inside a fenced block.

A replica may lack the previous holder's write, and the fence can't detect that.
"""

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

_fenced: list[Any] = []  # the connections of all open blocks. Each belongs to one thread


@contextmanager
def reading_from(alias: str) -> Iterator[None]:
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
