"""Gives up a lease for a handle, with which another process can resume it."""

from . import _tasks
from ._errors import LockLostError, PawlError
from ._release import Release
from ._server import DETACH


class Detach(Release):
    """The part of a Lease that ends it, but leaves the key locked."""

    __slots__ = ()

    def detach(self) -> str:
        """Give up the lease in this process, leave the key locked, and return a handle for Client.resume.

        It renews the lock first. Resume the handle within the TTL, because nothing renews the lock in the
        meantime. After an UnavailableError, this process still has the lease.
        """
        self.check()
        return self._hand_over(self._renew_to_detach())

    async def detach_async(self) -> str:
        """Like detach, but does not block the event loop.

        If it is cancelled, you still have the lease, unless it is a resumed one that was already given up.
        """
        self.check()
        handle = self._finish_detach(await _tasks.ask(self._renew_to_detach))
        if self._resume_lock:
            await _tasks.clean_up(self._release_resume_lock, hurry=False)
        return handle

    def _hand_over(self, failure: PawlError | None) -> str:
        handle = self._finish_detach(failure)
        self._release_resume_lock()
        return handle

    def _finish_detach(self, failure: PawlError | None) -> str:
        """Give up the lease and return its handle. failure is the error of the renewal before that."""
        with self._mutex:  # Keeps another thread from releasing the lease while this one detaches it.
            self.check()
            if failure:  # The next process might have too little time to resume the lease.
                raise failure

            self._stop()
            if self._loss_message:  # The lease has expired since the check.
                raise LockLostError(self._loss_message, key=self.key)

        self._keeper.end_block(self)
        self._report_release(None)
        return str(self._handle)

    def _renew_to_detach(self) -> PawlError | None:
        return self._send_renewal(min(self._usable_ttl / 3, 12), DETACH)
