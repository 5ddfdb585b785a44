"""When a lease is valid."""


def usable(left_ms: int) -> float:
    """Return the seconds until the lease counts as lost.

    That is a little less than left_ms, so that the work can stop before the lock expires in the store.
    """
    return (left_ms - min(left_ms / 10, 1000)) / 1000


class Term:
    """When a lease ends, and why. A lease is over once it is lost or released, and nothing revives it."""

    __slots__ = ("expires_at", "loss_message", "loss_reason", "max_hold", "max_hold_at", "released")

    def __init__(self, since: float, left_ms: int, max_hold: float, held_since: float | None = None) -> None:
        """max_hold counts from held_since, if a hand-over has brought the grant later than since."""
        self.expires_at = since + usable(left_ms)
        self.max_hold = max_hold
        self.max_hold_at = (since if held_since is None else held_since) + max_hold
        self.loss_message = ""  # the text of the LockLostError. It is empty until the lease is lost.
        self.loss_reason = ""  # one word for the observer, such as "expired"
        self.released = False

    def deadline(self) -> float:
        return min(self.expires_at, self.max_hold_at)

    def is_over(self) -> bool:
        return self.released or bool(self.loss_message)

    def due_loss(self, now: float) -> str:
        """Return the reason for which the lease must now be lost, or "". After a release, there is none."""
        is_valid = now < self.expires_at and now < self.max_hold_at
        if is_valid or self.is_over():
            return ""
        return "max-hold" if self.max_hold_at <= self.expires_at else "expired"

    def extend(self, sent: float, left_ms: int) -> bool:
        """Record a renewal, and report whether it has moved the expiry."""
        expires_at = sent + usable(left_ms)  # The store may have renewed as soon as the request was sent.
        is_outdated = expires_at <= self.expires_at  # The response to a later renewal has come first.
        if is_outdated or self.loss_message:
            return False
        self.expires_at = expires_at
        return True

    def lose(self, reason: str, message: str) -> bool:
        """Record a loss, and report whether it is the first. Only that one counts."""
        if self.loss_message:
            return False
        self.loss_message = message
        self.loss_reason = reason
        return True

    def stop(self) -> None:
        """Record that the work has ended."""
        self.released = True
