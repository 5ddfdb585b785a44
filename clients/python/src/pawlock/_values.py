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

    # blocker_of sets these. They are no fields, so that asdict and astuple leave them out.
    _working_for: ClassVar[float | None] = None
    _shares: ClassVar[bool] = False
    # read_holder sets this in the same way: the name by which the server can force its release.
    _name: ClassVar[str | None] = None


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


def blocker_of(answer: dict[str, Any]) -> Holder | None:
    """Return the first holder in a refusal. If it has not finished, it has the seconds since its grant."""
    holder = holder_of(answer)
    if holder and answer["holders"][0].get("shared"):
        object.__setattr__(holder, "_shares", True)
    if holder and holder.token:
        fields = answer["holders"][0]
        if fields.get("age_ms", -1) >= 0 and not fields.get("done"):
            object.__setattr__(holder, "_working_for", fields["age_ms"] / 1000)
    return holder


def read_holder(fields: dict[str, Any]) -> Holder:
    """Return the holder that one entry of a response's "holders" describes."""
    left_ms = fields["left_ms"]
    left = left_ms / 1000 if left_ms >= 0 else None
    holder = Holder(fields["label"], fields["token"] or None, left)
    object.__setattr__(holder, "_name", fields["holder"])
    return holder


def notice_of(answer: dict[str, Any]) -> Notice | None:
    """Return the notice in a renewal's response, or None."""
    match answer:
        case {"notice": {"by": str(by), "why": str(why)}}:
            return Notice(by, why)
    return None
