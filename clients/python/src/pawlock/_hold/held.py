"""The base class of Lease and MultiLease: a context manager that releases on exit."""

import logging
import threading
from abc import ABC, abstractmethod
from collections.abc import Callable
from contextlib import suppress
from types import FrameType, TracebackType
from typing import TYPE_CHECKING

from .._aio import tasks
from .._callers import exits, nesting
from .._errors import LockLostError, StaleTokenError
from .._runtime import hosts

if TYPE_CHECKING:
    from typing_extensions import Self

EXIT_LOST = 79  # as in the CLI


class Held(ABC):
    """One lease or several.

    A leading underscore hides a member from users. The methods that are declared here are the interface
    through which with blocks, tasks and transactions use a lease.
    """

    lost: threading.Event
    _committing = False  # whether a fenced transaction may have committed, so that a loss is no error

    def __init__(self, name: str, key_of_rows: str | None) -> None:
        self._name = name  # the quoted keys, for messages
        self._key_of_rows = key_of_rows  # the key of a lock that must outlast a Django transaction
        self._blocks: list[tasks.Block] = []

    @abstractmethod
    def check(self) -> None: ...

    @abstractmethod
    def renew(self) -> None: ...

    @abstractmethod
    def allow_retry(self) -> None: ...

    @abstractmethod
    def release(self) -> None: ...

    @abstractmethod
    def _loss(self) -> str:
        """Return why a lock is lost, or "" if none is."""

    @abstractmethod
    def _lost_key(self) -> str | None:
        """Return the key of a lost lock, or None. A loss caused by closing the client does not count."""

    @abstractmethod
    def _watch(self, on_loss: Callable[[], None]) -> None:
        """Call on_loss when a lock is lost, or now if one already is. It must not block."""

    @abstractmethod
    def _note_block(self, caller: FrameType) -> None:
        """Record that a with block holds the lease, for Client.close and the deadlock checks."""

    @abstractmethod
    def _is_in_block(self) -> bool: ...

    @abstractmethod
    def _release_if_skipped(self, exit_method: object, forget: Callable[[], None] = ...) -> None:
        """If Python drops exit_method before the release, call forget and release in the background."""

    @abstractmethod
    def _plan_release(self) -> tasks.ReleasePlan:
        """Say how a task must release. From now on, the deadlock checks don't count that task as a holder."""

    def _refuse_false_success(self, error: BaseException | None) -> None:
        """Replace an exit with the status 0 if the lock was lost.

        A LockLostError must not replace it: the program could catch that, and so cancel its shutdown.
        """
        is_success = isinstance(error, SystemExit) and error.code in (None, 0)
        if is_success and (key := self._lost_key()) is not None:
            logging.getLogger("pawlock").warning("lock %r was lost, so the exit code is %d", key, EXIT_LOST)
            raise SystemExit(EXIT_LOST) from error

    def _refuse_second_block(self) -> None:
        if self._is_in_block():
            raise RuntimeError(
                f"lock {self._name} is already in a with block, and the end of this one would release it. "
                "Use the lease without with. To release it early, call lease.release()"
            )

    def _begin_commit(self) -> None:
        """Raise LockLostError if the lease has ended. Otherwise make the block ignore a later loss.

        The fence's row blocks the next holder until the commit has finished, so the commit stays valid.
        """
        self.check()
        self._committing = True

    async def renew_async(self) -> None:
        """Like renew, but does not block the event loop."""
        await tasks.ask(self.renew)

    async def release_async(self) -> None:
        """Like release, but does not block the event loop."""
        await tasks.release(self, hurry=False)
        if why := self._loss():
            raise LockLostError(why, key=self._lost_key())

    def __enter__(self) -> "Self":
        caller = nesting.caller()
        exit_method = exits.exit_of(self, caller)
        self._refuse_second_block()

        try:
            self._note_block(caller)
            if exit_method:
                self._release_if_skipped(exit_method)
            self.check()
            if self._key_of_rows:
                hosts.refuse_open_transaction(self._key_of_rows)
        except BaseException:
            self.release()
            raise
        return self

    @exits.watched
    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        try:
            self.release()
        except LockLostError:
            if self._committing:
                return
            if isinstance(error, StaleTokenError):  # Keep it: it also says that the write was rejected.
                return
            if error is None or isinstance(error, Exception):  # Let SystemExit and KeyboardInterrupt through.
                raise
            self._refuse_false_success(error)

    async def __aenter__(self) -> "Self":
        caller = nesting.caller()
        self._refuse_second_block()
        block = tasks.Block(caller)
        self._note_block(caller)
        await block.enter(self, unused=False)
        self._blocks.append(block)
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self._blocks.pop().leave(error)

    if not TYPE_CHECKING:  # Hidden from type checkers, so that they still reject `await lease`.

        def __await__(self) -> None:
            """Reject `await lock.acquire()`, and release the lease, which would be renewed forever."""
            give_back(self)
            raise TypeError(
                f"acquire() is not async, so {self._name} was released: write await lock.acquire_async()"
            )


def give_back(unused: Held) -> None:
    """Release a lease under which no work has run, so that it counts for no once job. A loss is no error."""
    unused.allow_retry()
    with suppress(LockLostError):
        unused.release()
