"""What the store says about other clients."""

from dataclasses import dataclass
from typing import Any, ClassVar


@dataclass(frozen=True)
class Holder:
    """A lock's holder, as the store reports it. Don't construct it yourself."""

    label: str
    """Its client's label, by default host:pid. Empty if another library holds the lock."""
    token: int | None
    """Its fencing token, or None if it has none or the store does not report it."""
    left: float | None
    """Seconds until its lock expires unless renewed, or None if there is no known expiry."""
    weight: int = 1
    """How many slots of a semaphore it takes. It is 1 for any other lock."""

    # What else the server has said of it: see _entry_of. It is no field, so asdict and astuple leave it out.
    _entry: ClassVar[dict[str, Any]] = {}


@dataclass(frozen=True)
class Notice:
    """A request to release a lock. Don't construct it yourself."""

    by: str
    """The sender of the request."""
    why: str
    """The reason that the sender gave."""


def holder_of(answer: dict[str, Any]) -> Holder | None:
    """Return the first holder in a response, or None if the store does not identify one."""
    match answer:
        case {
            "holders": [{"holder": str(name), "label": str(), "token": int(), "left_ms": int()} as first, *_]
        }:
            return read_holder(first) if name else None
    return None


def read_holder(entry: dict[str, Any]) -> Holder:
    """Return the holder that one entry of a response's "holders" describes."""
    left_ms = entry["left_ms"]
    left = left_ms / 1000 if left_ms >= 0 else None
    holder = Holder(entry["label"], entry["token"] or None, left, entry.get("weight", 1))
    object.__setattr__(holder, "_entry", entry)
    return holder


def name_of(holder: Holder) -> str | None:
    """Return the name by which the server can force holder's release, or None."""
    return _entry_of(holder).get("holder")


def holds_a_share(holder: Holder) -> bool:
    return bool(_entry_of(holder).get("shared"))


def working_for(holder: Holder) -> float | None:
    """Return the seconds since holder's grant, or None if it has finished or they are unknown."""
    entry = _entry_of(holder)
    age_ms: int = entry.get("age_ms", -1)
    if not holder.token or entry.get("done") or age_ms < 0:
        return None
    return age_ms / 1000


def _entry_of(holder: Holder) -> dict[str, Any]:
    """Return holder's entry in the server's response. It is empty for a holder in this process."""
    return holder._entry


def notice_of(answer: dict[str, Any]) -> Notice | None:
    """Return the notice in a renewal's response, or None."""
    match answer:
        case {"notice": {"by": str(by), "why": str(why)}}:
            return Notice(by, why)
    return None
