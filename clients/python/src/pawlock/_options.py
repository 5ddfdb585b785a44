"""Checks the options of a client and of its locks, and converts their durations to seconds."""

import math
from datetime import datetime, timedelta
from typing import NamedTuple

DEFAULT_TTL = 30
NO_TIME = (0, timedelta())

Duration = float | timedelta


class Durations(NamedTuple):
    """The durations of a lock in seconds, or a client's defaults for them."""

    ttl: float = DEFAULT_TTL
    wait: float = math.inf
    max_hold: float = math.inf

    def overridden(
        self, key: str | None, ttl: Duration | None, wait: Duration | None, max_hold: Duration | None
    ) -> "Durations":
        """Validate the options of the lock on key, or of a client if key is None. None keeps a limit."""
        if ttl is None and wait is None and max_hold is None:
            return self
        return Durations(
            self.ttl if ttl is None else positive_seconds("ttl", key, ttl),
            self.wait if wait is None else wait_seconds(key, wait),
            self.max_hold if max_hold is None else _limit_seconds("max_hold", key, max_hold),
        )


def check_bool(name: str, key: str | None, value: bool) -> None:
    """Reject a non-bool. None means "the default" for other options, and must not turn this one off."""
    if not isinstance(value, bool):
        what = name if key is None else f"{name} of {key!r}"
        raise TypeError(f"{what} is {value!r}: pass True or False")


def unix_time(name: str, key: str, value: datetime) -> float:
    advice = "pass a datetime with a time zone, such as datetime.fromtimestamp(tick, timezone.utc)"
    if not isinstance(value, datetime):
        raise TypeError(f"{name} of {key!r} is {value!r}: {advice}")
    if value.utcoffset() is None:  # It may be local time or UTC.
        raise ValueError(f"{name} of {key!r} is {value!r}: {advice}")
    return value.timestamp()


def wait_seconds(key: str | None, wait: Duration) -> float:
    return 0 if wait in NO_TIME else _limit_seconds("wait", key, wait)


def _limit_seconds(name: str, key: str | None, value: Duration) -> float:
    return math.inf if value == math.inf else positive_seconds(name, key, value)


def positive_seconds(name: str, key: str | None, value: Duration) -> float:
    seconds = value.total_seconds() if isinstance(value, timedelta) else value
    if isinstance(seconds, bool) or not isinstance(seconds, int | float) or not 0 < seconds < math.inf:
        what = name if key is None else f"{name} of {key!r}"
        raise ValueError(f"{what} is {value!r}: pass a positive number of seconds, or a timedelta")
    return seconds
