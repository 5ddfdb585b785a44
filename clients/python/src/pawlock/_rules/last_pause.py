"""Decides how much of a wait limit a pause of Redis gives back. Times are seconds on one clock.

Node has the same rule, and Go's is in internal/retry.
"""

import math

SHORT_PAUSE = 3.0  # A longer pause counts against a wait limit, because a request handler must answer soon.
SAME_PAUSE = 2.0  # the longest time between the known end of a pause and a refusal that still belongs to it


class LastPause:
    """The latest default pause that has refused a client's requests.

    All callers share it, because those that queue in the process never see the refusal.
    """

    def __init__(self) -> None:
        self._span = -math.inf, -math.inf  # One tuple needs no mutex.

    def note(self, began: float, until: float) -> None:
        """Record a pause that refused a request at began, and is known to last until `until`."""
        known_began, known_until = self._span
        is_new = began > known_until + SAME_PAUSE
        self._span = began if is_new else min(known_began, began), max(known_until, until)

    def owed(self, since: float, now: float) -> float:
        """Return how much of a short pause lies between since and now."""
        began, until = self._span
        if until - began >= SHORT_PAUSE:
            return 0
        return max(min(until, now) - max(began, since), 0)
