"""The clock that decides when a lease expires."""

import sys
import time


def now() -> float:
    """Return a monotonic time in seconds. It includes system suspend, as the TTL in the store does."""
    if sys.platform == "linux":
        return time.clock_gettime(time.CLOCK_BOOTTIME)
    if sys.platform == "darwin":
        return time.clock_gettime(time.CLOCK_MONOTONIC)
    return time.monotonic()
