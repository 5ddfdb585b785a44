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
TIME_PER_VISIT_AHEAD = 0.01  # how long a visit expects each earlier one to take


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


def pause_time(limit: float) -> float:
    """Return for how long a multi with the given wait limit may pause, from its first round."""
    return limit / 6


@dataclass
class Round:
    """A round of tries that did not get all keys."""

    keys: int
    number: int = 0  # 1 for the first round
    busy: int = 0  # how many keys were held by others
    shared: bool = False  # Shares hold one of the busy keys.
    failed: bool = False  # A try ended in an error other than a busy key.
    rival: bool = False  # See Visit.
    must_queue: bool = False  # See Traits.
    turns: int = 0  # how often the multi has queued so far
    after_turn: bool = False  # The round began with the key for which the multi had queued.
    last_turn: float = 0  # how long it waited for that key
    took: float = 0
    pauses_left: float = 0  # what is left of the pause_time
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

    pauses_left = min(last.pauses_left, last.patience_left)
    has_tried_enough = last.number * last.keys >= MOST_TRIES or pauses_left <= 0
    if last.must_queue or last.shared or has_tried_enough:
        return Step("queue")

    round_trip = max(last.took, 0.001)
    return Step("pause", min(PAUSE_TRIPS * round_trip, BRIEF, pauses_left))


def _is_last_turn(last: Round) -> bool:
    return last.turns >= MOST_TURNS or last.shared or last.keys * last.last_turn >= last.patience_left


@dataclass(eq=False)
class Visit:
    """One call of a multi, from its arrival until it fails or releases its keys."""

    keys: list[str]  # those that it wants exclusively
    wake: Callable[[], None] | None = None  # called if the departure of another visit admits it
    admitted: bool = False
    # When it was admitted, an admitted visit had one of its keys, and no visit had any other.
    rival: bool = False
    ahead: int = 0  # the most visits that were waiting for one of its keys when it arrived
    tolerated: int = 0  # how many admitted visits it tolerates on each key
    demands: "dict[str, _Demand]" = field(default_factory=dict)  # for the keys that it has not left

    def first_wait(self) -> float:
        """Return how long it waits before it tolerates a rival. In a backlog, BRIEF proves no rival stuck."""
        return max(BRIEF, self.ahead * TIME_PER_VISIT_AHEAD)


@dataclass
class _Demand:
    """The visits that have one key."""

    visits: set[Visit] = field(default_factory=set)  # in any state
    admitted: set[Visit] = field(default_factory=set)  # without those that spare the key: see Lobby.narrow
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
            demand = visit.demands[key] = self.demands.get(key) or _Demand()
            visit.ahead = max(visit.ahead, len(demand.waiting))
            demand.visits.add(visit)
            demand.waiting[visit] = None
            self.demands[key] = demand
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
        has_rival = any(demand.admitted for demand in visit.demands.values())
        visit.rival = has_rival and len(self.wanted_keys(visit)) == 1
        for demand in visit.demands.values():
            demand.admitted.add(visit)
            demand.waiting.pop(visit, None)

    def wanted_keys(self, visit: Visit) -> list[str]:
        """Return the keys of visit that other visits have too."""
        return [key for key, demand in visit.demands.items() if len(demand.visits) > 1]

    def narrow(self, visit: Visit, key: str | None) -> None:
        """Record that visit queues for key, if any. Until widen, it blocks nobody on its other keys."""
        self._vacate(visit, [demand for other, demand in visit.demands.items() if other != key])

    def widen(self, visit: Visit) -> None:
        """Let visit count on all its keys again."""
        for demand in visit.demands.values():
            demand.admitted.add(visit)

    def leave(self, visit: Visit, keys: list[str]) -> None:
        """Remove visit from keys. It stays on its other keys."""
        demands = {key: visit.demands[key] for key in keys if key in visit.demands}
        for key, demand in demands.items():
            demand.visits.discard(visit)
            if not demand.visits and self.demands.get(key) is demand:
                del self.demands[key]
        self._vacate(visit, list(demands.values()))

        for key in demands:  # Forget them last, so that another call can finish an interrupted one.
            visit.demands.pop(key, None)

    def _vacate(self, visit: Visit, demands: list[_Demand]) -> None:
        """Take visit off demands, and admit those that it has blocked, the oldest of each key first."""
        for demand in demands:
            demand.admitted.discard(visit)
            demand.waiting.pop(visit, None)

        for demand in demands:
            for later in list(demand.waiting):
                if len(demand.admitted) > later.tolerated:  # The visits behind it tolerate no more rivals.
                    break
                self._admit_unless_blocked(later)
                if later.admitted and later.wake:
                    later.wake()

    def blocker(self, visit: Visit) -> str | None:
        """Return the first key that keeps visit waiting, if any."""
        blocking = None
        contended = 0
        for key, demand in visit.demands.items():
            admitted = len(demand.admitted)
            if admitted + len(demand.waiting) > 1:
                contended += 1
            if blocking is None and admitted > visit.tolerated:
                blocking = key
        return blocking if contended > 1 else None  # A single hot key is better served by its own queue.

    def _admit_unless_blocked(self, visit: Visit) -> None:
        if self.blocker(visit) is None:
            self.admit(visit)
