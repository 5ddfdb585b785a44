"""Whether the run of a once job counts for its period."""


class JobRun:
    """A run counts from the moment that its caller gets the lease, unless the caller allows a retry."""

    __slots__ = ("_is_once", "_retry_allowed", "is_due")

    def __init__(self, once: bool, resumed: bool) -> None:
        self._is_once = once
        self._retry_allowed = False
        self.is_due = once and not resumed

    def start(self) -> None:
        self.is_due = False

    def allow_retry(self) -> None:
        self._retry_allowed = True

    def stays_due(self) -> bool:
        """Report whether a release now frees the period."""
        return self._retry_allowed or self.is_due

    def counts(self) -> bool:
        return self._is_once and not self.stays_due()
