"""Decides what follows each response to an acquire request. Times are seconds on the caller's clock."""

import math
from typing import Literal, NamedTuple

# Errors are retried for this many seconds even if the caller's wait is shorter, to survive a server restart.
RETRY_FOR = 5.0
LONGEST_PAUSE = 135  # A scheduled job or a resume has no second chance, so it waits this long for a pause.
DENIAL_PAUSE = 0.25

# - held: the key has a holder.
# - blocked: the key is not free, but has no known holder.
# - unavailable: the server or the store has failed.
# - paused: Redis grants no locks for now.
# - denied: the store does not permit the request, perhaps because its password is being rotated.
# - refused: a retry would not help.
Response = Literal["held", "blocked", "unavailable", "paused", "denied", "refused"]


class Limits(NamedTuple):
    """What is fixed for one call of acquire."""

    began: float
    wait: float  # how long to wait for the lock
    outage_wait: float  # how long to wait for the store. It is at least wait
    ttl: float
    once: bool  # whether the lock is for a scheduled job
    private: bool  # whether this process runs its own server
    retry: float | None  # the client's option


class Retry(NamedTuple):
    """Send again, after a random time between half of backoff and all of it, but at most after limit."""

    backoff: float = 0
    limit: float = 0
    is_outage: bool = False  # whether the caller keeps waiting for a store that is down


IMMEDIATELY = Retry()


class Attempts:
    """Decides whether and when a claim sends its next request. It has no clock, and does no I/O.

    The claim calls sending before each request, and after for each response that is not a grant. The
    parameter reached says whether the address has ever responded to this client.

    Node has the same class, and both must pass clients/testdata/attempts.json.
    """

    __slots__ = (
        "_denied_until",
        "_earlier_wait",
        "_failing_since",
        "_failures",
        "_first_sent_at",
        "_had_holder",
        "_limits",
        "_permitted",
        "ends_at",
        "last_wait",
        "sent_at",
    )

    def __init__(self, limits: Limits) -> None:
        self._limits = limits
        self.ends_at = limits.began + limits.wait  # when the wait for the lock is over

        self.sent_at = 0.0  # when the last request was sent
        self.last_wait: float | None = None  # how long the last request could wait. None before the first
        self._earlier_wait: float | None = None  # the same, for the request before it
        self._first_sent_at: float | None = None
        self._had_holder = False

        # The current outage, which ends when the store rejects a request.
        self._failures = 0
        self._failing_since = 0.0

        # A password rotation can explain a denial only if the store has permitted this claim before.
        self._permitted = False
        self._denied_until = math.inf

    def may_wait(self, now: float, reached: bool) -> float:
        """Return for how long the next request may wait in the server.

        A private server retries store errors for as long as a request may wait. Until it has reached its
        store, no request waits, so that a wrong address fails quickly.
        """
        if self._limits.private and not reached:
            return 0
        return max(self.ends_at - now, 0)

    def lateness(self, now: float, since_due: float | None = None) -> float | None:
        """Return how much of its period a once job has used up, if its next request must say so.

        That is its wait for the store, or since_due, the time since the tick that it has named, if that is
        longer. A tick in the future counts as none.
        """
        if not self._limits.once:
            return None
        if self._had_holder:  # After a wait for a holder, the period counts from the grant.
            return None

        if self._first_sent_at is None:
            return None if since_due is None else max(since_due, 0)
        return max(now - self._first_sent_at, since_due or 0)

    def sending(self, now: float, wait: float) -> None:
        """Record a request that may wait in the server for `wait` seconds."""
        self.sent_at = now
        self._earlier_wait = self.last_wait
        self.last_wait = wait
        if self._first_sent_at is None:
            self._first_sent_at = now

    def not_sent(self) -> None:
        """Record that the last request was not sent after all, so it has left nothing in the store."""
        self.last_wait = self._earlier_wait

    def prolong(self, wait: float) -> None:
        """Replace the wait for the lock, if this one is longer."""
        self.ends_at = max(self.ends_at, self._limits.began + wait)

    def after(self, response: Response, now: float, reached: bool, down_since: float) -> Retry | None:
        """Return None if response is final. down_since is when the client's first failed request was sent."""
        match response:
            case "held" | "blocked":
                return self._after_rejection(now, has_holder=response == "held")
            case "unavailable" | "paused":
                return self._after_failure(now, reached, down_since, is_pause=response == "paused")
            case "denied" if reached:
                return self._after_denial(now)
        return None

    def shares_failure(self, now: float, reached: bool) -> bool:
        """Report whether to fail with the error of the previous local waiter, without a request.

        With a wrong address, queued waiters would otherwise each retry for five seconds, one after another.
        A new waiter does retry. Otherwise two election candidates would pass one error back and forth.
        """
        return self._doubts_address(reached) and now >= self._retries_end_at(self._limits.began, reached)

    def _after_rejection(self, now: float, has_holder: bool) -> Retry | None:
        # A rejected request that could wait leaves the claim in the store's queue. Only a try removes it.
        if self.last_wait == 0 and now >= self.ends_at:
            return None

        self._had_holder |= has_holder
        self._failures = 0
        self._permitted = True
        self._denied_until = math.inf
        return IMMEDIATELY

    def _after_failure(self, now: float, reached: bool, down_since: float, is_pause: bool) -> Retry | None:
        if self._failures == 0:  # The outage may have begun while this claim was queued.
            self._failing_since = max(down_since, self._limits.began)
        self._failures += 1

        ends_at = self._pause_ends_at() if is_pause else self._retries_end_at(self._failing_since, reached)
        # The first request alone may have taken all the time for retries.
        owes_retry = self._failures == 1 and self._limits.retry is None and not is_pause
        if now >= ends_at and not owes_retry:
            return None

        backoff = min(self._failures / 10, 1)
        return Retry(backoff, limit=max(ends_at - now, 0), is_outage=now < ends_at)

    def _after_denial(self, now: float) -> Retry | None:
        """Retry for one TTL, unless the permission was missing from the start.

        The server reports that immediately. Otherwise it retries until the request's wait is over.
        """
        if now >= self.ends_at:
            return None

        if self.last_wait:  # The server does not retry a try, so only the next request shows the cause.
            self._permitted |= now - self.sent_at >= self.last_wait * 0.9  # The server has another clock.
            self._denied_until = min(self._denied_until, now + self._limits.ttl)
            if not self._permitted or now >= self._denied_until:
                return None

        # With an endless backoff, the pause is exactly the limit.
        return Retry(backoff=math.inf, limit=min(DENIAL_PAUSE, self.ends_at - now))

    def _pause_ends_at(self) -> float:
        """Return until when to wait for a pause of Redis. The server has already waited for a short one."""
        limits = self._limits
        return limits.began + max(limits.outage_wait, LONGEST_PAUSE if limits.once else 0, limits.retry or 0)

    def _retries_end_at(self, failing_since: float, reached: bool) -> float:
        limits = self._limits
        retry_for = RETRY_FOR if limits.retry is None else limits.retry
        usual_end = max(limits.began + limits.outage_wait, failing_since + retry_for)
        if not self._doubts_address(reached):
            return usual_end

        # Report a wrong address soon, however long the caller would wait for the lock.
        return min(usual_end, failing_since + max(retry_for, RETRY_FOR))

    def _doubts_address(self, reached: bool) -> bool:
        # With a shared server, a caller with a wait limit learns of a wrong address when its wait expires.
        return not reached and (self._limits.private or self._limits.wait == math.inf)
