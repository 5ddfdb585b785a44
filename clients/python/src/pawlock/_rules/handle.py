"""Parses a handle. The server validates its other fields, and the store decides whether its lock is held."""

import base64
import json
import re
from contextlib import suppress
from typing import Any, NamedTuple

from .size import Size

PREFIX = "pawl1."


class Handle(NamedTuple):
    key: str
    token: int
    size: Size
    once: bool
    id: str
    ttl_ms: int


def parse(text: str) -> Handle:
    """Parse a handle. Errors never include text, because anybody who has it can release the lock."""
    if not isinstance(text, str):
        raise TypeError(f"handle is a {type(text).__name__}: pass a str")
    match _decode(text):
        case {"k": str(key), "f": int(token), "w": int(weight), "c": int(capacity), **others}:
            claim_id = str(others.get("i", ""))
            once = bool(others.get("e"))
            return Handle(key, token, Size(weight, capacity), once, claim_id, _ttl_ms(others))
    raise ValueError(
        "this is not the handle of a single lock: pass the handle from detach() or pawl acquire. "
        "If it has commas, resume each part"
    )


def with_token(text: str, token: int) -> str:
    """Return the handle of a lease that a hand-over has given a later token of text's grant."""
    encoded = base64.urlsafe_b64encode(json.dumps({**_decode(text), "f": token}).encode())
    return PREFIX + encoded.decode().rstrip("=")


def _decode(text: str) -> Any:
    """Return the JSON value in a handle, or None if it has none."""
    if found := re.fullmatch(re.escape(PREFIX) + "([A-Za-z0-9_-]+)", text.strip()):
        with suppress(ValueError, RecursionError):
            return json.loads(base64.urlsafe_b64decode(found[1] + "=="))
    return None


def _ttl_ms(fields: dict[object, object]) -> int:
    ttl = fields.get("t")
    if not isinstance(ttl, int):
        return 0
    # The oldest format names its store in s, and counts milliseconds instead of nanoseconds.
    return ttl if isinstance(fields.get("s"), str) else -(-ttl // 1_000_000)
