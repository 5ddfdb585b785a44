"""Keeps a client from starting work beside its own holder, after the store has lost a lock.

A store that has lost a claim grants its key again, while the holder still works. If both leases belong to one
client, the client can tell: the new lease does not fit beside its older ones on that key, its rivals.

The client can't tell which lease is lost, or why: responses overtake each other, a semaphore has many
holders, and its capacity may have been raised. It therefore asks the store about each rival, and ends none
itself. The caller gets the new lease when each rival is confirmed or has stopped, and the store has then
confirmed the new lease too.

Go and Node have the same rule, and all three must pass clients/testdata/own-holder.json. Times are seconds on
the caller's clock. One mutex must guard a Holdings, its entries and its waits.
"""

from collections import deque
from typing import Literal, NamedTuple

from .size import Size

ASK_EVERY = 1.0  # how often the store is asked about a rival, because any request can be lost
TRY_LIMIT = 5.0  # how long a try waits for its rivals. A rival stays valid while the store says nothing.

# - held: the caller has the lease.
# - withheld: the lease waits for its rivals, so no work has run under it.
# - lost_working: the store has lost it, and a with block runs under it.
# - lost_idle: the store has lost it, and its holder may be working, or may have forgotten it.
State = Literal["held", "withheld", "lost_working", "lost_idle"]

# What the renewal of a withheld lease has shown. After "failed", the store may still have the lease.
Result = Literal["confirmed", "lost", "failed"]

# - deliver: give the lease to the caller.
# - start_over: request the key again.
# - fail: raise the renewal's error.
Verdict = Literal["deliver", "start_over", "fail"]


class Entry:
    """A lease's place in the Holdings."""

    __slots__ = ("claim", "confirmed", "doubts", "is_listed", "key", "size", "state")

    def __init__(self, key: str, claim: str, size: Size) -> None:
        self.key = key
        self.claim = claim
        self.size = size
        self.is_listed = False
        self.state: State = "held"

        self.doubts = 0  # how many new leases have had it as a rival
        self.confirmed = 0  # how many of them came before a request that found it in the store

    def confirm(self, doubts: int) -> None:
        """Record that a request has found the lease. Read doubts before the request is sent.

        The response proves nothing to a new lease that came later, because the loss may lie between the two.
        """
        self.confirmed = max(self.confirmed, doubts)

    def is_in_doubt(self) -> bool:
        return self.confirmed < self.doubts

    def is_lost(self) -> bool:
        return self.state in ("lost_working", "lost_idle")


class Rival(NamedTuple):
    """A lease that left no room for a new one."""

    entry: Entry
    doubt: int  # It is confirmed for the new lease when entry.confirmed reaches this.


class Holdings:
    """The leases under which work of one client may be running."""

    __slots__ = ("_by_key",)

    def __init__(self) -> None:
        # All entries of a key, oldest first, and the further units of those that take more than one. A
        # running sum would stay wrong after a signal handler had interrupted its update.
        self._by_key: dict[str, tuple[dict[Entry, None], dict[Entry, int]]] = {}

    def add(self, entry: Entry) -> list[Rival]:
        """List a new lease. If it does not fit, return its rivals, newest first: it then needs a Wait."""
        entries, further_units = self._by_key.get(entry.key) or ({}, {})
        fits = entry.size.fits_beside(len(entries) + sum(further_units.values()))
        others = [] if fits else list(entries)

        entry.is_listed = True
        entries[entry] = None
        if (units := entry.size.units) > 1:
            further_units[entry] = units - 1
        # This comes last, because a signal handler may have removed the key's other entries meanwhile.
        self._by_key[entry.key] = entries, further_units

        rivals = []
        for other in reversed(others):
            if other.claim == entry.claim:  # One handle was resumed twice, or a stub server has only one.
                continue
            other.doubts += 1
            rivals.append(Rival(other, other.doubts))
            entry.state = "withheld"
        return rivals

    def on_key(self, key: str) -> list[Entry]:
        return list(self._by_key[key][0]) if key in self._by_key else []

    def remove(self, entry: Entry) -> None:
        """Record that no new lease has to wait for entry. Calling it twice is safe.

        Call it before a release is sent, because the next grant can overtake the response.
        """
        entry.is_listed = False
        if listed := self._by_key.get(entry.key):
            entries, further_units = listed
            further_units.pop(entry, None)
            entries.pop(entry, None)
            if not entries:
                self._by_key.pop(entry.key, None)

    def lose(self, entry: Entry, forced: bool, working: bool, ttl: float) -> float:
        """Record the store's word that a lease is gone, and return how long its work has to stop.

        That is the margin that it would have had before an expiry. Call remove after that time, or at the
        release if that is sooner. If the result is 0, the entry is removed.
        """
        if (
            not entry.is_listed
            or forced  # The operator wants the next holder to start.
            or entry.state == "withheld"  # There is no work to stop.
        ):
            self.remove(entry)
            return 0

        entry.state = "lost_working" if working else "lost_idle"
        return min(ttl / 10, 1)


class Caller(NamedTuple):
    """The call that is to get a new lease."""

    wait: float  # how much longer it waits for the key. It is 0 for a try, and for a resume.
    resumes: bool = False  # whether the lease comes from a handle, so that the call can't request another

    # How long it waits for a lost lease outside a with block. Such a lease may have been forgotten, as in a
    # test suite that empties the store, and must not make the caller time out. The package can't see a
    # deadline such as asyncio.timeout, so its callers have no patience.
    patience: float = 0

    # How long it waits for the store's word on a rival, if that is longer than wait. A wait that is shorter
    # than a round trip must not fail where a try would succeed.
    store_wait: float = TRY_LIMIT


class Step(NamedTuple):
    """What to do while blocker, a rival, is neither confirmed nor stopped."""

    do: Literal["sleep", "refuse"]
    blocker: Entry
    longest: float = 0  # how long to sleep, unless blocker changes
    ask: tuple[Entry, ...] = ()  # the rivals to ask the store about first


class Wait:
    """Decides when the caller gets a new lease that has rivals."""

    def __init__(self, entry: Entry, rivals: list[Rival], caller: Caller, now: float) -> None:
        self._entry = entry
        self._rivals = deque(rivals)  # without those at the front that are settled
        self._caller = caller
        self._began = now
        self._ask_at = now

    def next(self, now: float) -> Step | None:
        """Return None if all rivals are settled. Then renew the new lease, which may be the lost one."""
        waited = now - self._began
        while self._rivals and self._is_settled(self._rivals[0], waited):
            self._rivals.popleft()
        if not self._rivals:
            return None

        blocker = self._rivals[0].entry
        limit = self._limit_behind(blocker)
        if waited >= limit:
            return Step("refuse", blocker)

        ask: tuple[Entry, ...] = ()
        if now >= self._ask_at:
            self._ask_at = now + ASK_EVERY
            unsettled = [rival.entry for rival in self._rivals if not self._is_settled(rival, waited)]
            ask = tuple(entry for entry in unsettled if not entry.is_lost())

        longest = min(self._ask_at - now, limit - waited)
        if blocker.state == "lost_idle":
            longest = min(longest, self._caller.patience - waited)
        return Step("sleep", blocker, longest, ask)

    def renewed(self, result: Result) -> Verdict:
        """End the wait, and return what follows the renewal of the new lease."""
        if result == "confirmed":
            self._entry.state = "held"
            return "deliver"
        if self._caller.resumes:
            return "fail"
        # The store may still have the claim, and would refuse a second try because of it. A once job would
        # then be skipped.
        if result == "failed" and self._caller.wait == 0:
            return "fail"
        return "start_over"

    def _limit_behind(self, blocker: Entry) -> float:
        if self._caller.wait == 0:
            return TRY_LIMIT
        if blocker.is_lost():
            return self._caller.wait
        return max(self._caller.wait, self._caller.store_wait)

    def _is_settled(self, rival: Rival, waited: float) -> bool:
        entry = rival.entry
        if not entry.is_listed:
            return True
        if entry.state == "lost_working":
            return False
        if entry.state == "lost_idle":
            return waited >= self._caller.patience
        return entry.confirmed >= rival.doubt
