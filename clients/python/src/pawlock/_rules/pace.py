"""When a lease is renewed."""

import math
import random
from typing import Any

from .term import usable

RENEW_TIMEOUT = 60.0


def _pace(answer: dict[str, Any]) -> float:
    """Return the lease time that sets the pace of renewals. A store may need them before the TTL does."""
    renew_within: float = answer.get("renew_within_ms", math.inf) / 1000
    return min(usable(answer["left_ms"]), 3 * renew_within)


class Pace:
    """When the next automatic renewal is due, and how long a renewal may take."""

    __slots__ = ("error", "is_unconfirmed", "renewal_at", "usable_ttl")

    def __init__(self, grant: dict[str, Any], since: float) -> None:
        self.usable_ttl = _pace(grant)
        self.renewed(grant, since)

    def began(self, now: float) -> None:
        """Record that a renewal is about to be sent. The next one is due soon, in case this one hangs."""
        self.is_unconfirmed = True
        self.renewal_at = now + self.usable_ttl / 6

    def renewed(self, answer: dict[str, Any], sent: float) -> None:
        self.error = ""  # that of the last renewal, if it has failed
        self.is_unconfirmed = False  # whether an automatic renewal has begun since
        self.renewal_at = sent + _pace(answer) / 3 * random.uniform(0.8, 1)

    def failed(self, error: str, now: float) -> None:
        """Record a failure. The retry comes soon, but delays no attempt that is due even sooner."""
        self.error = error
        pause = min(self.usable_ttl / 20, 5) * random.uniform(0.5, 1)
        self.renewal_at = min(self.renewal_at, now + pause)

    def automatic_timeout(self) -> float:
        return min(self.usable_ttl, RENEW_TIMEOUT)

    def manual_timeout(self, left: float) -> float:
        """Allow most of the time that is left, because even a slow response extends the lease.

        The rest is for the caller's retry.
        """
        return min(max(left * 4 / 5, self.usable_ttl / 6), RENEW_TIMEOUT)

    def detach_timeout(self) -> float:
        return min(self.usable_ttl / 3, 12)
