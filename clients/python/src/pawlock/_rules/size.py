"""How much of a key a lock takes. It follows the rule of Go's driver.Claim."""

from typing import NamedTuple

UNLIMITED = 2**31 - 1


class Size(NamedTuple):
    """A lock takes `weight` of the key's `capacity` units."""

    weight: int
    capacity: int

    @property
    def is_exclusive(self) -> bool:
        return self.weight == self.capacity

    @property
    def units(self) -> int:
        """What other locks must count for it. An exclusive lock leaves no room, whatever their capacity."""
        return UNLIMITED if self.is_exclusive else self.weight

    def fits_beside(self, units: int) -> bool:
        return units + self.weight <= self.capacity


EXCLUSIVE = Size(1, 1)
READER = Size(1, UNLIMITED)
