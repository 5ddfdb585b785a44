"""Prepares a SQLAlchemy session that its caller has already used, such as a request's, for a transaction.

Its objects were loaded before the lock, so they lack the previous holder's changes. Its connection must
return to the pool before the wait, or the waiters could occupy all connections.
"""

from typing import Any

from ..cursors import ON_PRIMARY

HAS_WRITTEN = f"{ON_PRIMARY} SELECT txid_current_if_assigned() IS NOT NULL"


def end_reads(session: Any, what: str) -> None:
    """End the session's transaction, and expire its objects. Raise RuntimeError if it did more than read."""
    if transaction := session.get_transaction():
        _refuse_explicit(session, transaction, what)
    _refuse_pending_changes(session, what)

    if transaction:
        for connection in {entry[0] for entry in transaction._connections.values()}:
            _refuse_writes(connection, what)
        session.commit()  # A rollback would discard the fixtures of a test.
    session.expire_all()


def _refuse_explicit(session: Any, transaction: Any, what: str) -> None:
    origin = getattr(transaction, "origin", None)  # SQLAlchemy 1.4 knows only of a with block.
    was_begun = origin is not None and origin.name != "AUTOBEGIN"
    if was_begun or session._trans_context_manager is not None or session.in_nested_transaction():
        raise RuntimeError(
            f"{what}: the session is in a transaction that your code has begun, which would commit after "
            "the release. Remove that begin, or take the lock outside it. For several keys, use a multi"
        )


def _refuse_pending_changes(session: Any, what: str) -> None:
    if session.new or session.deleted or any(map(session.is_modified, session.dirty)):
        raise RuntimeError(
            f"{what}: the session has changes from before the lock, which could overwrite the previous "
            "holder's. Make them inside the block"
        )


def _refuse_writes(connection: Any, what: str) -> None:
    """Ask the database, because the session knows nothing of the writes of plain SQL."""
    if connection.in_nested_transaction():  # This is a test that rolls back, so nothing can be committed.
        return

    if connection.dialect.name == "postgresql":
        has_written = connection.exec_driver_sql(HAS_WRITTEN).scalar()
    elif connection.dialect.name == "sqlite":  # The sqlite3 module begins only at the first write.
        has_written = connection.connection.driver_connection.in_transaction
    else:
        has_written = True  # MySQL can't tell.

    if has_written:
        raise RuntimeError(
            f"{what}: the session's open transaction may have written before the lock. Move the writes "
            "that need the lock into the block. Then call session.commit() just before the with statement"
        )
