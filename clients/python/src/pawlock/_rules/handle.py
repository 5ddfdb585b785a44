"""Parses a handle. The server validates its other fields, and the store decides whether its lock is held."""

import base64
import json
import re
from contextlib import suppress
from typing import NamedTuple


class Handle(NamedTuple):
    key: str
    token: int
    shared: bool
    shares: int  # how many may hold the key at once, if the others each take one unit
    once: bool
    id: str
    ttl_ms: int


def parse(text: str) -> Handle:
    """Parse a handle. Errors never include text, because anybody who has it can release the lock."""
    if not isinstance(text, str):
        raise TypeError(f"handle is a {type(text).__name__}: pass a str")
    if found := re.fullmatch(r"pawl1\.([A-Za-z0-9_-]+)", text.strip()):
        with suppress(ValueError, RecursionError):
            match json.loads(base64.urlsafe_b64decode(found[1] + "==")):
                case {"k": str(key), "f": int(token), "w": int(weight), "c": int(capacity), **others}:
                    claim_id = str(others.get("i", ""))
                    shares = capacity - weight + 1
                    once = bool(others.get("e"))
                    return Handle(key, token, weight != capacity, shares, once, claim_id, _ttl_ms(others))
    raise ValueError(
        "this is not the handle of a single lock: pass the handle from detach() or pawl acquire. "
        "If it has commas, resume each part"
    )


def with_token(text: str, token: int) -> str:
    """Return the handle of a lease that a hand-over has given a later token of text's grant."""
    fields = json.loads(base64.urlsafe_b64decode(text.removeprefix("pawl1.") + "=="))
    encoded = base64.urlsafe_b64encode(json.dumps({**fields, "f": token}).encode())
    return "pawl1." + encoded.decode().rstrip("=")


def _ttl_ms(fields: dict[object, object]) -> int:
    ttl = fields.get("t")
    if not isinstance(ttl, int):
        return 0
    # The oldest format names its store in s, and counts milliseconds instead of nanoseconds.
    return ttl if isinstance(fields.get("s"), str) else -(-ttl // 1_000_000)
