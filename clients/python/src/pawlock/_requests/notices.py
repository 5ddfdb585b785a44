"""Sends release requests and forced releases."""

from .._errors import InvalidNoticeError, PawlError, code_of
from .._values import Holder, name_of
from .server import LOOK_TIMEOUT, Server, with_retries

LONGEST_REASON = 512  # in bytes, as Go's driver.MaxLabel


def ask_release(server: Server, key: str, why: str, sender: str) -> None:
    _check("ask_release", key, why)
    request: dict[str, object] = {"key": key, "why": why, "label": sender}
    with_retries(lambda: server.send("ask", key, request, LOOK_TIMEOUT))


def force_release(server: Server, key: str, holder: Holder, why: str, sender: str) -> bool:
    """Send one request. A retry could hit the next holder, if another library stores one value for all."""
    _check("force_release", key, why)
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


def _check(method: str, key: str, why: str) -> None:
    """Report a mistake without a request, which an outage would delay, and a changed holder would hide."""
    if not isinstance(key, str) or not key:
        raise InvalidNoticeError(f"{method}: key is {key!r}: pass the key of the lock, as a str")

    length = len(why.encode(errors="replace")) if isinstance(why, str) else 0
    if length > LONGEST_REASON:
        problem = f"why has {length} bytes: at most {LONGEST_REASON} are allowed"
        raise InvalidNoticeError(f"{method} {key!r}: {problem}", key=key)
