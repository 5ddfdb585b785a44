"""What a lock can raise."""

from ._values import Holder


class PawlError(Exception):
    """The base of the other errors. By itself it is a refusal that no retry cures, such as a wrong login."""


class LockHeldError(PawlError):
    """Somebody else held the lock until the wait was over."""

    holder: Holder | None = None
    """One of those who were in the way, unless the store does not tell."""


class DeadlockError(LockHeldError):
    """A block around the caller holds the lock, so the caller would wait for itself."""


class LockLostError(PawlError):
    """The lease has ended, and somebody else may hold the lock."""


class StaleTokenError(LockLostError):
    """The database has seen the token of a later holder. Roll the transaction back."""


class UnavailableError(PawlError):
    """The server or its store did not answer in time."""

    _may_have_arrived = True  # False if the request has surely not reached the store


def nothing_done(message: str) -> UnavailableError:
    error = UnavailableError(message)
    error._may_have_arrived = False
    return error


class AbortedError(Exception):
    """The caller has stopped waiting. It never gets this error."""
