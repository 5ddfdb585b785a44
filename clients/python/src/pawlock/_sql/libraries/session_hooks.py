"""Checks a SQLAlchemy session just before its commit, after all of the application's hooks."""

from collections.abc import Callable
from typing import Any

from ..canary import Canary, Check

MAX_FLUSHES = 100  # as in SQLAlchemy's commit

# Registers a hook. The arguments are a session, the name of a SQLAlchemy event, and the hook.
Listen = Callable[[Any, str, Callable[..., None]], None]


def prepare_commit(session: Any, canary: Canary, listen: Listen) -> None:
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
