"""Detects a transaction that has ended, or failed, before pawl commits it.

A canary disappears when its transaction ends. PostgreSQL uses a setting, because a savepoint would cost a
subtransaction there.
"""

from collections.abc import Callable
from typing import Any

from . import cursors
from .cursors import ON_PRIMARY
from .fence import Guard, Statements, Steps

SETTING = "set_config('pawl.fenced', 'on', true)"
MAX_LATE_CHECKS = 1000


class Canary:
    """The canary of one transaction. ended returns the error for its absence."""

    def __init__(
        self, dialect: str, in_test: bool, tokens: dict[str, int], ended: Callable[[], Exception]
    ) -> None:
        self.dialect = dialect
        self.tokens = tokens  # by key, in sorted order
        self.ended = ended
        # In a test, nested blocks share a transaction. Each needs its own name there, because MySQL replaces
        # a savepoint that has the same name.
        self.savepoint = f"SAVEPOINT pawl_fence_{id(self)}" if in_test else "SAVEPOINT pawl_fence"


class Check(Statements):
    """Fails unless the fenced transaction is still open, and can commit. With again, another can follow."""

    def __init__(self, canary: Canary, again: bool = False) -> None:
        super().__init__(canary.dialect)
        self._canary, self._again = canary, again

    def _steps(self, cursor: Any) -> Steps[None]:
        if self._dialect == "postgres":
            yield from _check_setting(self._canary)
            return

        try:
            yield f"RELEASE {self._canary.savepoint}"
        except Exception as error:
            if _is_missing_savepoint(error):
                raise self._canary.ended() from error
            raise
        if self._again:
            yield self._canary.savepoint


class LateCheck(Statements):
    """Checks again until no statement of another task has followed the last check.

    Such a statement can fail, or deadlock on MySQL. That ends the transaction, and COMMIT still succeeds.
    count returns how many statements the tasks have started. Create the LateCheck before the first Check.
    """

    def __init__(self, canary: Canary, count: Callable[[], int]) -> None:
        super().__init__(canary.dialect)
        self._canary = canary
        self._count = count
        self._checked = count()

    def _steps(self, cursor: Any) -> Steps[None]:
        for _ in range(MAX_LATE_CHECKS):
            if self._count() == self._checked:
                return
            self._checked = self._count()

            if self._dialect == "postgres":
                yield from _check_setting(self._canary)
            else:  # The first check has released the savepoint.
                yield from _check_row(self._canary)

        raise RuntimeError(
            f"transaction on {next(iter(self._canary.tokens))!r}: a task keeps sending statements after the "
            "end of the block, so nothing is committed. Await every statement inside the block"
        )


class FailureCheck(Statements):
    """Calls on_commit if a failed block has committed the fenced transaction. A rollback must follow.

    transaction_id is PostgreSQL's. That server rejects the check inside a transaction that has failed.
    """

    def __init__(self, canary: Canary, transaction_id: int, on_commit: Callable[[], None]) -> None:
        super().__init__(canary.dialect)
        self._canary = canary
        self._transaction_id = transaction_id
        self._on_commit = on_commit

    def _steps(self, cursor: Any) -> Steps[None]:
        if (yield from self._has_committed()):
            self._on_commit()

    def _has_committed(self) -> Steps[bool]:
        if self._dialect == "postgres":
            return (yield f"{ON_PRIMARY} SELECT txid_status({self._transaction_id:d}) AS mark") == "committed"

        try:
            yield f"RELEASE {self._canary.savepoint}"
        except Exception as error:
            if not _is_missing_savepoint(error):
                raise
        else:
            return False

        # A rollback, as at a deadlock, also removes the savepoint, but it takes the token back.
        return (yield from _first_guard(self._canary).may_be_recorded())


def _is_missing_savepoint(error: Exception) -> bool:
    return cursors.is_mysql_error(error, 1305) or "no such savepoint" in str(error)


def _check_setting(canary: Canary) -> Steps[None]:
    # After a failed statement, PostgreSQL rejects this one, whereas COMMIT would silently roll back.
    if (yield f"{ON_PRIMARY} SELECT current_setting('pawl.fenced', true) AS mark") != "on":
        raise canary.ended()


def _check_row(canary: Canary) -> Steps[None]:
    if not (yield from _first_guard(canary).is_recorded()):
        raise canary.ended()


def _first_guard(canary: Canary) -> Guard:
    key, token = next(iter(canary.tokens.items()))
    return Guard(canary.dialect, None, key, token, shared=False)
