"""Decides when a lease that ends gives its grant to the next caller of its client, without a request.

Node has the same rule, and both must pass clients/testdata/hand-overs.json. It is the part of Go's
internal/streak that needs no renewal. Times are seconds on the caller's clock.
"""

import math
from typing import Any

# A grant is recent for this many round trips, within these limits. Passing the key to another client takes
# two to four.
RECENT_TRIPS = 8
SHORTEST_STREAK = 0.01
LONGEST_STREAK = 0.1  # A busy process measures a round trip that is far too long.
STREAKS_PER_TERM = 4  # A streak is then over before the first renewal is due.

HOPE = 0.1
HOPE_PER_CALLER = 0.005
HOPES_PER_WAIT = 10


def hope(wait: float, callers: int) -> float:
    """Return how long a caller waits for a hand-over, before it takes its own place in the store's queue.

    callers is the length of its queue in this process, with itself and the caller that is being served.
    Hand-overs help only if holds are short. Otherwise this time is lost, because the whole queue has one
    place in the store.
    """
    if wait == math.inf:  # Callers without a limit always share one place.
        return math.inf
    return min(HOPE + HOPE_PER_CALLER * callers, wait / HOPES_PER_WAIT)


def wants_block(was_queued: bool, followers: int) -> bool:
    """Report whether a request asks for a block. A lone caller does not, because unused tokens leave a gap.

    A long poll can't raise its block later. If only followers counted, two callers that take turns would
    never get one.
    """
    return was_queued or followers > 0


class Streak:
    """The leases that share one grant, each with the next token of its block.

    A hand-over sends no request, so it notices neither a lost lock nor the waiters of other clients. The
    leases therefore follow each other only while the grant is recent. since is when the granted request was
    sent, plus the time that it waited in the server.
    """

    __slots__ = ("_ends_at", "_is_over", "_last_token", "token", "turn_ends_at")

    def __init__(self, grant: dict[str, Any], since: float, received_at: float) -> None:
        round_trip = received_at - since
        recent = min(max(RECENT_TRIPS * round_trip, SHORTEST_STREAK), LONGEST_STREAK)
        self._ends_at: float = min(received_at + recent, since + grant["left_ms"] / 1000 / STREAKS_PER_TERM)
        self._is_over = False

        # Until then, the callers behind the streak send nothing. That is later than the last hand-over, so
        # that a short hold can end first: an acquire that follows the release saves a round trip.
        self.turn_ends_at = received_at + 2 * recent

        self.token: int = grant["token"]  # that of the latest lease
        self._last_token: int = grant["token"] + grant["block"] - 1

    def may_hand_over(self, now: float) -> bool:
        """Report whether the latest lease, if it is valid and its work is over, may pass the grant on."""
        if self._is_over:
            return False
        if self.token >= self._last_token:
            return False
        return now < self._ends_at

    def handed_over(self) -> None:
        """Record that a waiter has got the grant, with the next token."""
        self.token += 1

    def end(self) -> None:
        """Allow no more hand-overs.

        Call it before any renewal, because only the current lease learns the response. A loss, a release
        request, a detach and a rival in the client's Holdings all come with a renewal.
        """
        self._is_over = True
