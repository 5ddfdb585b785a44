"""The statements with which a fenced transaction begins."""

from typing import Any, NamedTuple

from .._errors import UnavailableError
from .._runtime import clock
from . import batch, cursors, limits
from .canary import SETTING, Canary
from .fence import Guard, Statements, Steps
from .library import Begun


class Terms(NamedTuple):
    """What a transaction needs to know of its locks."""

    what: str  # a prefix for error messages
    wait: float
    longest_ttl: float
    max_hold: float


class Opening(Statements):
    """Sets the limits, fences each key, and creates the canary."""

    transaction_id = 0  # PostgreSQL's

    def __init__(self, begun: Begun, canary: Canary, terms: Terms, began: float) -> None:
        super().__init__(begun.dialect)
        self._begun = begun
        self._canary = canary
        self._tokens = canary.tokens
        self._terms = terms
        self._wait_until = began + terms.wait

    def _steps(self, cursor: Any) -> Steps[None]:
        guards = [Guard(self._dialect, None, key, token, shared=False) for key, token in self._tokens.items()]
        yield from self._begun.refuse_autocommit(guards[0], cursor)

        try:
            after = yield from batch.fence_all(guards, cursor, self._dialect, self._settings())
        except Exception as error:
            if cursors.postgres_state(error) == "55P03" or cursors.is_mysql_error(error, 1205):
                # The caller of a once would take a LockHeldError as proof that the job has run.
                raise UnavailableError(
                    f"{self._terms.what}: the wait for pawl_fence timed out. Retry, and look for an "
                    "open transaction of an earlier holder",
                    key=next(iter(self._tokens)),
                ) from error
            raise

        if self._dialect == "postgres":
            self.transaction_id = int(after)
        else:
            yield self._canary.savepoint

    def _settings(self) -> batch.Around:
        if self._begun.in_test:  # Its transaction would keep the limits afterwards.
            return batch.Around(SETTING, "txid_current()")

        keepalives = limits.set_keepalives(self._terms.longest_ttl)
        timeouts = limits.set_timeouts(self._terms.max_hold, self._terms.longest_ttl)
        limit, restore = limits.limit_row_wait(self._wait_until - clock.now())
        return batch.Around(
            before=f"{SETTING} || {keepalives} || {timeouts} || {limit}",
            after=f"txid_current() || {restore}",
        )
