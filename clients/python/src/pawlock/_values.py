"""What the store says about other clients."""

from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True)
class Holder:
    """Somebody who holds a lock. Only this package makes one."""

    label: str
    """The name of its client, by default host:pid. It is empty for a lock of another library."""
    token: int | None
    """Its fencing token, if it has one and the store tells it."""
    left: float | None
    """The seconds until its lock ends unless it is renewed, if that is known."""


@dataclass(frozen=True)
class Notice:
    """A request to release a lock. Only this package makes one."""

    by: str
    """Who asks."""
    why: str
    """The reason, as it was given."""


def holder_of(answer: dict[str, Any]) -> Holder | None:
    """Return the holder in a refusal, unless the store does not know it."""
    match answer:
        case {
            "holders": [
                {"holder": str(name), "label": str(label), "token": int(token), "left_ms": int(ms)},
                *_,
            ]
        }:
            return Holder(label, token or None, ms / 1000 if ms >= 0 else None) if name else None
    return None


def notice_of(answer: dict[str, Any]) -> Notice | None:
    """Return the notice in the answer to a renewal."""
    match answer:
        case {"notice": {"by": str(by), "why": str(why)}}:
            return Notice(by, why)
    return None
