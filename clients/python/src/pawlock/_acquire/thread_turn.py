"""Limits the threads of the tasks that the lobby admits in large numbers, as it does beside one hot key."""

from collections.abc import Callable

from .._requests.turns import Turn
from .._runtime import native


class ThreadTurn:
    """A task's places in two queues, which it joins one after the other.

    The first queue has the tasks that compete for the same keys. The second has those with the same first
    key, because a crowd on that key may differ in its other keys. A task keeps each place only while it waits
    for a key of that queue, so it delays no task whose keys are free.
    """

    def __init__(self, store: object, contended_keys: frozenset[str], first_key: str, capacity: int) -> None:
        self._places = {
            Turn((store, "multi", contended_keys), capacity): contended_keys,
            Turn((store, "multi", first_key), capacity): frozenset([first_key]),
        }

        # The thread that admits the task to the first queue joins the second, perhaps while the task leaves.
        self._mutex = native.original("RLock")()
        self._has_left = False

    def has_come(self) -> bool:
        """Join each queue once the previous one has admitted the task, and report whether both have."""
        with self._mutex:
            return not self._has_left and all(turn.wait(0) for turn in self._places)

    def on_admission(self, wake: Callable[[], None], cancelled: Callable[[], bool]) -> None:
        """Like Turn.on_admission."""

        def advance() -> None:
            if self.has_come():
                wake()

        for turn in self._places:
            turn.on_admission(advance, cancelled)

    def note_busy(self, key: str) -> None:
        for turn, keys in self._places.items():
            if key not in keys:
                turn.leave()

    def leave(self) -> None:
        with self._mutex:
            self._has_left = True
        for turn in self._places:
            turn.leave()
