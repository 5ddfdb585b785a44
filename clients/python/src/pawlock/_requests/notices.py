"""Sends release requests and forced releases."""

from .._errors import PawlError, code_of
from .._values import Holder, name_of
from .server import LOOK_TIMEOUT, Server, with_retries


def ask_release(server: Server, key: str, why: str, sender: str) -> None:
    request: dict[str, object] = {"key": key, "why": why, "label": sender}
    with_retries(lambda: server.send("ask", key, request, LOOK_TIMEOUT))


def force_release(server: Server, key: str, holder: Holder, why: str, sender: str) -> bool:
    """Send one request. A retry could hit the next holder, if another library stores one value for all."""
    if not isinstance(holder, Holder) or not name_of(holder):
        raise TypeError(f"holder of {key!r} is {holder!r}: pass one from lock.holders()")

    request: dict[str, object] = {"key": key, "holder": name_of(holder), "why": why, "label": sender}
    try:
        server.send("force-release", key, request, LOOK_TIMEOUT)
    except PawlError as error:
        if code_of(error) == "holder_changed":
            return False
        raise
    return True
