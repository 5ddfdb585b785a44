"""The time that a once job has waited for the store, which the server counts towards its period."""

import math

from .._runtime import _clock

API = 3  # The version that has late_ms. An older server then refuses at once, and not first in an outage.


class Lateness:
    """Measures one call of acquire. Otherwise an outage at one tick of a schedule would cost the next."""

    def __init__(self) -> None:
        self._first_sent_at: float | None = None
        self._waited_for_holder = False

    def note_holder(self) -> None:
        """Record that the key was held. The period then counts from the grant."""
        self._waited_for_holder = True

    def fields(self) -> dict[str, object]:
        """Return the fields to add to a request that is about to be sent."""
        if self._first_sent_at is None:
            self._first_sent_at = _clock.now()
        elif not self._waited_for_holder:
            return {"api": API, "late_ms": math.floor((_clock.now() - self._first_sent_at) * 1000)}
        return {"api": API}
