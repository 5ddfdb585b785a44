"""Decides how a multi waits, without a clock or I/O. Durations are seconds.

Go's internal/multiwait has the same rule, with its reasons, and clients/testdata/multi-wait.json has the
cases for both.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Literal, NamedTuple

# The longest that a multi pauses, keeps keys while it queues, or stays in the lobby without tolerating
# another rival.
BRIEF = 1.0
LONGEST_PATIENCE = 30.0
PAUSE_TRIPS = 32  # the longest pause, in round trips
MOST_TRIES = 64  # After so many tries, a multi stops pausing.
MOST_TURNS = 3  # After so many turns in a queue, it insists.


class Traits(NamedTuple):
    """What a private server says of its store. The defaults are for a shared server, which may use any."""

    # A multi goes in order from the start, because rounds would cost too many writes.
    costly_writes: bool = False
    # If the store loses a lock, only clients with a place in its queue keep away from the holder. A multi
    # must then neither pause nor wait in the lobby.
    must_queue: bool = True


def patience(limit: float) -> float:
    """Return for how long a multi with the given wait limit lets later callers overtake it."""
    return min(limit / 2, LONGEST_PATIENCE)


@dataclass
class Round:
    """A round of tries that did not get all keys."""

    keys: int
    number: int = 0  # 1 for the first round
    busy: int = 0  # how many keys were held by others
    shared: bool = False  # Shares hold one of the busy keys.
    failed: bool = False  # A try ended in an error other than a busy key.
    rival: bool = False  # The lobby admitted the multi although another one uses one of its keys.
    must_queue: bool = False  # See Traits.
    turns: int = 0  # how often the multi has queued so far
    after_turn: bool = False  # The round began with the key for which the multi had queued.
    last_turn: float = 0  # how long it waited for that key
    took: float = 0
    patience_left: float = 0


class Step(NamedTuple):
    """What follows a round. The multi always gives back the keys after the first one that it did not get.

    - pause: give back all keys, and sleep for a random time up to limit.
    - queue: wait for the first busy key in the store's queue, and keep the earlier keys for at most limit.
    - insist: keep the earlier keys, and take the others in order.
    """

    action: Literal["pause", "queue", "insist"]
    limit: float = 0


def next_step(last: Round) -> Step:
    if last.failed:
        return Step("insist")
    if last.after_turn and _is_last_turn(last):
        return Step("insist")

    one_busy_key_at_first = last.number == 1 and last.busy == 1
    if one_busy_key_at_first:
        return Step("queue", BRIEF if last.rival else 0)

    has_tried_enough = last.number * last.keys >= MOST_TRIES or last.patience_left <= 0
    if last.must_queue or last.shared or has_tried_enough:
        return Step("queue")

    round_trip = max(last.took, 0.001)
    return Step("pause", min(PAUSE_TRIPS * round_trip, BRIEF, last.patience_left))


def _is_last_turn(last: Round) -> bool:
    return last.turns >= MOST_TURNS or last.shared or last.keys * last.last_turn >= last.patience_left


@dataclass(eq=False)
class Visit:
    """One call of a multi, from its arrival until it fails or releases its keys."""

    keys: list[str]  # those that it wants exclusively
    wake: Callable[[], None] | None = None  # called if the departure of another visit admits it
    admitted: bool = False
    rival: bool = False  # When it was admitted, another admitted visit had one of its keys.
    tolerated: int = 0  # how many admitted visits it tolerates on each key


@dataclass
class _Demand:
    """The visits that have one key."""

    admitted: set[Visit] = field(default_factory=set)
    waiting: dict[Visit, None] = field(default_factory=dict)  # in order of arrival


class Lobby:
    """Keeps the multis of one client from competing in the store. It only delays requests.

    It is not thread-safe. A visit may leave twice, and also after an interrupted call.
    """

    def __init__(self) -> None:
        self.demands: dict[str, _Demand] = {}

    def enter(self, visit: Visit) -> None:
        """Add visit, and admit it unless it is blocked."""
        for key in visit.keys:
            self._demand(key).waiting[visit] = None
        self._admit_unless_blocked(visit)

    def tolerate(self, visit: Visit) -> None:
        """Let visit accept one more rival on each key, which may admit it."""
        visit.tolerated += 1
        self._admit_unless_blocked(visit)

    def admit(self, visit: Visit) -> None:
        """Admit visit, whatever its rivals."""
        if visit.admitted:
            return

        visit.admitted = True
        for demand in map(self._demand, visit.keys):
            visit.rival |= bool(demand.admitted)
            demand.admitted.add(visit)
            demand.waiting.pop(visit, None)

    def narrow(self, visit: Visit, key: str) -> None:
        """Record that visit queues for key. Until widen is called, it blocks nobody on its other keys."""
        self._vacate(visit, [other for other in visit.keys if other != key])

    def widen(self, visit: Visit) -> None:
        """Let visit count on all its keys again."""
        for demand in map(self._demand, visit.keys):
            demand.admitted.add(visit)

    def leave(self, visit: Visit) -> None:
        """Remove visit."""
        self._vacate(visit, visit.keys)

    def _vacate(self, visit: Visit, keys: list[str]) -> None:
        """Take visit off keys, and admit those that it has blocked, the oldest of each key first."""
        for demand in map(self._demand, keys):
            demand.admitted.discard(visit)
            demand.waiting.pop(visit, None)

        for key in keys:
            demand = self._demand(key)
            for later in list(demand.waiting):
                if len(demand.admitted) > later.tolerated:  # The visits behind it tolerate no more rivals.
                    break
                self._admit_unless_blocked(later)
                if later.admitted and later.wake:
                    later.wake()
            if not demand.admitted and not demand.waiting:
                self.demands.pop(key, None)

    def blocker(self, visit: Visit) -> str | None:
        """Return the first key that keeps visit waiting, if any."""
        demands = {key: self._demand(key) for key in visit.keys}
        contended = sum(len(demand.admitted) + len(demand.waiting) > 1 for demand in demands.values())
        if contended <= 1:  # A single hot key is better served by its own queue.
            return None
        return next((key for key, demand in demands.items() if len(demand.admitted) > visit.tolerated), None)

    def _admit_unless_blocked(self, visit: Visit) -> None:
        if self.blocker(visit) is None:
            self.admit(visit)

    def _demand(self, key: str) -> _Demand:
        return self.demands.get(key) or self.demands.setdefault(key, _Demand())
