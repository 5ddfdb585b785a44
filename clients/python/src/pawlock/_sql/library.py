"""What Lock.transaction needs of a library. Each module of libraries recognizes one."""

import sys
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, AbstractContextManager, nullcontext
from typing import Any, NamedTuple

from .canary import Canary, Check, FailureCheck
from .fence import Guard, Steps

# The keys are the names that SQLAlchemy and Django use.
DIALECTS = {"postgresql": "postgres", "mysql": "mysql", "mariadb": "mysql", "sqlite": "sqlite"}

# The message for another task's statement that would miss the block's transaction.
TOO_LATE = (
    "the block has ended, so its connection takes no statements. Await every statement inside the block"
)


class Begun:
    """A transaction that has just begun. A library overrides the methods for which it has more to do."""

    def __init__(self, target: Any, cursor: Any, dialect: str, in_test: bool = False) -> None:
        self.target = target  # what the caller's block gets
        self.cursor = cursor  # what Lease.fence would take
        self.dialect = dialect
        self.in_test = in_test  # whether this is only a savepoint in a transaction that a test rolls back

    def refuse_autocommit(self, guard: Guard, cursor: Any) -> Steps[None]:
        yield from ()

    def lend(self) -> AbstractContextManager[Any]:
        return nullcontext(self.target)

    def driver_connection(self) -> Any:
        """Return the DB-API connection of a synchronous block. Another thread may call this."""
        return None

    def prepare_commit(self, canary: Canary) -> None:
        """Raise an error unless a commit would store the block's work."""
        Check(canary).run(self.cursor)

    async def prepare_commit_async(self, canary: Canary) -> None:
        await Check(canary).run_async(self.cursor)

    def check_failure(self, check: FailureCheck) -> None:
        """Run check between a failed block and its rollback, unless that could disturb the rollback."""
        check.run(self.cursor)

    async def check_failure_async(self, check: FailureCheck) -> None:
        await check.run_async(self.cursor)

    def is_committed(self) -> bool:
        """After an error, report whether it came from a hook that follows the commit."""
        return False

    async def was_aborted(self, transaction_id: int) -> bool:
        """Report whether a commit that has succeeded was a rollback. Without an answer, it was none."""
        return False


class Database(NamedTuple):
    begin: Callable[[], AbstractContextManager[Begun]]
    before_wait: Callable[[], None] = lambda: None


class AsyncDatabase(NamedTuple):
    begin: Callable[[], AbstractAsyncContextManager[Begun]]


def is_a(db: Any, module: str, name: str) -> bool:
    """Like isinstance, but imports nothing."""
    return isinstance(db, getattr(sys.modules.get(module), name, ()))


def require(library: str, owner: object, members: list[str], what: str) -> None:
    """Raise TypeError unless owner has the members, which library does not document."""
    for member in members:
        if not hasattr(owner, member):
            raise TypeError(
                f"{what}: pawl does not know this version of {library}, which lacks {member!r}. Upgrade "
                "pawlock, or begin your own transaction inside the lock, and call lease.fence"
            )


def dialect_of(name: str, what: str) -> str:
    if name not in DIALECTS:
        raise TypeError(
            f"{what}: pawl fences PostgreSQL, MySQL and SQLite, but not {name}. Begin your own transaction "
            "inside the lock, and compare lease.token with a column of your row"
        )
    return DIALECTS[name]
