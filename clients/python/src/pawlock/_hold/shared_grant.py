"""Passes a grant from lease to lease, as _rules/streak.py decides."""

from typing import Any

from .._requests.turns import KeyTurn
from .._rules.streak import Streak
from .._runtime import clock
from .._runtime.timers import Timers


class SharedGrant:
    """A grant with a block of tokens, from its first lease to its last.

    It takes over the first claim's turn in the key's queue, so that the waiters behind it send nothing
    meanwhile. A hand-over has three steps:

    1. The giver calls hand_over, which takes the first waiter out of the queue. That heir now owns the grant,
       and must release it if it gives up.
    2. The giver tells its observer of the release, and calls wake_heir.
    3. The heir calls inherit, and creates its lease.
    """

    __slots__ = ("_fields", "_streak", "_timers", "_turn", "handle", "since")

    def __init__(self, fields: dict[str, Any], since: float, turn: KeyTurn, timers: Timers) -> None:
        self.handle: str = fields["handle"]
        self.since = since
        self._fields = fields
        self._streak = Streak(fields, since, clock.now())
        self._turn = turn
        self._timers = timers
        timers.set(self.end, self._streak.turn_ends_at)

    def hand_over(self) -> bool:
        """Give the grant to the first waiter, if the rule allows it. The latest lease must have stopped."""
        return self._streak.may_hand_over(clock.now()) and self._turn.bequeath(self)

    def was_handed_over_by(self, token: int) -> bool:
        """Report whether the lease with token has an heir, even if a signal has interrupted hand_over."""
        first_token: int = self._fields["token"]
        return token < first_token + self._turn.heirs

    def wake_heir(self) -> None:
        self._turn.wake_heir()

    def inherit(self) -> dict[str, Any]:
        """Return the fields of the heir's grant."""
        self._streak.handed_over()
        return {**self._fields, "token": self._streak.token}

    def note_renewal(self) -> None:
        self._streak.end()

    def end(self) -> None:
        """Let the next waiter ask the store. Calling it twice is safe."""
        self._turn.leave()  # It can have no heir after this.
        self._turn.wake_heir()  # A signal handler may have interrupted the giver before step 2.
        self._timers.remove(self.end)
