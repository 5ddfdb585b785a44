"""Decides when a client logs that its store grants no locks, and that it does again.

A line at each change of state would be noise: a quick restart fails no call, and a store that flaps would
fill the log. An outage is therefore logged only once it has lasted, and at most once a minute. Go's
internal/outage has the same rule. Times are seconds on one clock.
"""

import math
from typing import Literal, NamedTuple

WARN_AFTER = 5.0
WARN_EVERY = 60.0
LONGEST_GAP = 60.0  # Failures further apart don't belong together: the store may have been well in between.

# What the caller does after a failure.
# - waits: it keeps waiting for the store.
# - gives_up: it gets the error.
# - retries: its next request decides.
Sequel = Literal["waits", "gives_up", "retries"]


class Failure(NamedTuple):
    """An acquire request that has brought neither a grant nor a holder."""

    key: str
    began: float  # since when the store is known to have failed it
    at: float
    sequel: Sequel
    pause_left: float  # for how much longer the store says that it may pause
    reached: bool  # whether the address has ever responded to this client


class Run:
    """A series of failures without a response in between."""

    def __init__(self) -> None:
        self.first = math.inf
        self.last = -math.inf

    def add(self, failure: Failure) -> None:
        if failure.began - self.last > LONGEST_GAP:
            self.first = failure.began
        self.last = max(self.last, failure.at)


class OutageWatch:
    """Follows the acquires of one client.

    It has no mutex, which a fork could leave locked. No function is called between the test of a field and
    the assignment that follows from it, so no other thread runs there.
    """

    def __init__(self) -> None:
        self._all = Run()  # the failures of all callers
        self._last_failure = -math.inf
        self._quiet_until = -math.inf
        self._has_warned = False  # whether an outage was logged, and its end was not
        self._failing_key: str | None = None  # if other keys got responses meanwhile, the key that got none

    def failed(self, failure: Failure, own: Run) -> bool:
        """Record failure, and report whether to warn now.

        own has the failures of its caller, because other keys may get responses while its shard is down.
        """
        self._all.add(failure)
        own.add(failure)
        self._last_failure = failure.at

        # A pause often ends early, so what is left counts only once it has failed a call.
        pause_left = failure.pause_left if failure.sequel == "gives_up" else 0
        all_have_failed = failure.at - self._all.first + pause_left >= WARN_AFTER
        own_have_failed = failure.at - own.first >= WARN_AFTER

        if failure.sequel == "retries" or not (all_have_failed or own_have_failed):
            return False
        is_stuck = failure.sequel == "waits" and own_have_failed
        if not failure.reached and not is_stuck:  # The caller's error will say that the address may be wrong.
            return False
        if failure.at < self._quiet_until:
            return False

        self._quiet_until = failure.at + WARN_EVERY
        self._has_warned = True
        self._failing_key = None if all_have_failed else failure.key
        return True

    def answered(self, key: str, sent: float) -> bool:
        """Record that the store has granted key or named its holder. Report whether to log the outage's end.

        Renewals and releases prove nothing, because they succeed during a pause.
        """
        if self._all.first < math.inf:
            self._all = Run()

        is_another_key = self._failing_key not in (None, key)
        if (
            is_another_key and sent - self._last_failure <= LONGEST_GAP
        ):  # Later, nobody wants the failing key.
            return False

        has_warned = self._has_warned
        self._has_warned = False
        return has_warned
