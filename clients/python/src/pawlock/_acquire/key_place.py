"""A claim's place among this process's waiters for its key. It does what _rules/streak.py decides."""

import math

from .._hold.keeper import Keeper
from .._hold.shared_grant import SharedGrant
from .._requests.turns import Abort, KeyTurn
from .._rules.streak import hope, wants_block
from .._runtime import clock, native
from .spec import Spec
from .withheld import Grant


class KeyPlace:
    """Here a claim gets its turn to ask the store, or a hand-over.

    The claim waits for `wait` seconds. is_alone says that it is no part of a multi.
    """

    def __init__(self, spec: Spec, keeper: Keeper, wait: float, request_limit: int, is_alone: bool) -> None:
        self._server = spec.session.server
        self._timers = keeper.streaks
        self._wait = wait

        shares = request_limit if spec.shared else (spec.slots or 1) // spec.weight
        kin = (keeper, spec.ttl) if is_alone and self._may_hand_over(spec) else None
        self.turn = KeyTurn(self._server.store, spec.key, request_limit, shares, wait < math.inf, kin)

        self._was_queued = False
        self._asks_for_block = False  # whether the last request has asked for a block of tokens
        self._turn_is_lent = False  # whether a SharedGrant leaves the queue instead of the claim
        self._has_inherited = False  # whether the claim has taken up the grant in inherited

    def _may_hand_over(self, spec: Spec) -> bool:
        if not self._wait:  # A try-lock skips the queue.
            return False
        if native.green():  # The timer that ends a streak can't wake a greenlet.
            return False
        return spec.hands_over and self._server.has_blocks

    # The queue

    def join(self) -> float:
        """Join the queue, and return after how long to call turn.stop_hoping. That may be never."""
        turn = self.turn
        if self._was_queued or not turn.kin or turn.wait(0):
            return math.inf
        self._was_queued = True
        return hope(self._wait, turn.callers())

    def wait(self, until: float, abort: Abort) -> None:
        """Block until the claim has its turn or a hand-over, or its wait is over."""
        turn = self.turn
        hopes_for = self.join()
        if hopes_for < math.inf and not turn.wait(hopes_for, abort):
            turn.stop_hoping()

        if not turn.wait(until - clock.now(), abort):
            # The wait expired in the local queue. Try once anyway: only the store knows if the key is held.
            turn.leave()

    def leave(self) -> bool:
        """Leave the queue, and report whether a hand-over has come too late, and must be released."""
        if not self._turn_is_lent:
            self.turn.leave()
        return bool(self.inherited) and not self._has_inherited

    # Beginning a streak

    def ask_for_block(self) -> bool:
        """Decide whether the next request asks for a block of tokens."""
        turn = self.turn
        can_bequeath = bool(turn.kin) and turn.came and not turn.inherited
        self._asks_for_block = can_bequeath and wants_block(self._was_queued, followers=turn.callers() - 1)
        return self._asks_for_block

    def share(self, grant: Grant) -> SharedGrant | None:
        """Begin a streak, if grant has a block of tokens."""
        if not self._asks_for_block:
            return None
        if "block" not in grant.fields:  # The store has none, or the server is older than this package.
            self._server.has_blocks = False
            return None

        try:
            shared = SharedGrant(grant.fields, grant.since, self.turn, self._timers)
        except RuntimeError:  # No thread could be started for its timer.
            return None
        self._turn_is_lent = True
        return shared

    # Inheriting

    @property
    def inherited(self) -> SharedGrant | None:
        """The grant that a hand-over has given to the claim."""
        shared: SharedGrant | None = self.turn.inherited
        return shared

    def take_inherited(self) -> SharedGrant | None:
        """Return that grant, but only once."""
        shared = self.inherited
        if not shared or self._has_inherited:
            return None
        self._has_inherited = True
        return shared

    def is_handed_over(self, handle: str) -> bool:
        """Report whether the grant with handle has come from a hand-over."""
        shared = self.inherited
        return shared is not None and shared.handle == handle
