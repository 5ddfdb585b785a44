"""Detects a transaction that has ended, or failed, before pawl commits it.

A canary disappears when its transaction ends. PostgreSQL uses a setting, because a savepoint would cost a
subtransaction there.
"""

from collections.abc import Callable
from typing import Any

from . import cursors
from .cursors import ON_PRIMARY
from .fence import Statements, Steps

SETTING = "set_config('pawl.fenced', 'on', true)"


class Canary:
    """The canary of one transaction. ended returns the error for its absence."""

    def __init__(self, dialect: str, in_test: bool, ended: Callable[[], Exception]) -> None:
        self.dialect, self.ended = dialect, ended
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
            # After a failed statement, PostgreSQL rejects this one, whereas COMMIT would silently roll back.
            if (yield f"{ON_PRIMARY} SELECT current_setting('pawl.fenced', true) AS mark") != "on":
                raise self._canary.ended()
            return
        try:
            yield f"RELEASE {self._canary.savepoint}"
        except Exception as error:
            if cursors.is_mysql_error(error, 1305) or "no such savepoint" in str(error):
                raise self._canary.ended() from error
            raise
        if self._again:
            yield self._canary.savepoint
