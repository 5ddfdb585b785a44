"""Turns a response of pawl serve into its fields, or into the error that it stands for."""

import json
import math
from typing import Any

from .._errors import (
    NOT_DONE,
    PAUSED,
    STOPPING,
    InvalidDurationError,
    LockHeldError,
    PawlError,
    UnavailableError,
    with_code,
)
from .._observe.store_watch import Pause
from .._values import holder_of

OK = 200
GONE = 410
LOCKED = 423
FROM_THE_STORE = OK, GONE, LOCKED  # the statuses that prove that the store has responded

# What a successful response to each request must have.
FIELDS: dict[str, dict[str, type]] = {
    "acquire": {"token": int, "left_ms": int, "waited_ms": int, "handle": str},
    "renew": {"left_ms": int},
    "release": {},
    "withdraw": {},
    "ask": {},
    "force-release": {},
    "lock": {"holders": list},
}

NOT_FROM_PAWL = "the response is not from pawl serve. Check the URL and the proxy"


class GoneError(PawlError):
    """The store does not have the claim. If repeated is set, the server got this release before."""

    def __init__(self, message: str, reason: str, repeated: bool) -> None:
        super().__init__(message)
        self.reason = reason
        self.repeated = repeated


class BlockedError(LockHeldError):
    """The key of a once job has no known holder, as when a SQL transaction blocks it."""


class OverdueError(LockHeldError):
    """The holder of a once job's key has not finished, although its period is over."""

    age = math.inf  # the seconds since it started


def fields_of(text: bytes) -> dict[str, Any] | None:
    """Return the JSON object in a response, or None if it is truncated, or is a proxy's page."""
    try:
        answer = json.loads(text)
    except ValueError:
        return None
    return answer if isinstance(answer, dict) else None


def decode(
    op: str, what: str, status: int, text: bytes, answer: dict[str, Any] | None, private: bool
) -> dict[str, Any]:
    """Return answer, the fields of text, after a success, or raise the error. what describes the request."""
    if answer is None:
        if status in FROM_THE_STORE and text[:1] in (b"", b"{"):
            raise UnavailableError(f"{what}: the response was truncated")
        raise _failure(what, status, NOT_FROM_PAWL, {}, private)
    if status == OK and _missing_field(op, answer) is None:
        return answer

    why = str(answer.get("summary") or answer.get("error", NOT_FROM_PAWL))
    if status == LOCKED:
        raise _held(why, answer)
    if status == GONE:
        raise GoneError(why, str(answer.get("reason", "expired")), answer.get("repeated") is True)
    raise _failure(what, status, why, answer, private)


def _missing_field(op: str, answer: dict[str, Any]) -> str | None:
    for name, kind in FIELDS[op].items():
        if type(answer.get(name)) is not kind:
            return name
    return None


def _failure(what: str, status: int, why: str, answer: dict[str, Any], private: bool) -> PawlError:
    """Return the error of a response that says nothing about the lock."""
    # The server's advice for a missing table is for Go programs.
    why = why.replace("call sqlstore.Migrate", "run the statements from pawlock.lock_tables in a migration")
    message = why if private else f"{what}: status {status}: {why}"

    code = answer.get("code")
    if "paused_ms" in answer:
        code = PAUSED
    elif status in (408, 429) and code != STOPPING:
        code = NOT_DONE

    error = _error_class(status, code, answer.get("field"), private)(message)
    if isinstance(error, UnavailableError) and isinstance(left_ms := answer.get("retry_after_ms"), int):
        error.retry_after = left_ms / 1000
    return with_code(error, code)


def _error_class(status: int, code: object, field: object, private: bool) -> type[PawlError]:
    if code in (PAUSED, NOT_DONE, STOPPING):
        return UnavailableError
    if field in ("ttl_ms", "every_ms"):
        return InvalidDurationError

    # A shared server's store credentials may be fixed while the caller waits, so a denial there is temporary.
    # A private server has this process's own credentials, so its denial is final.
    if private and code == "denied":
        return PawlError
    return UnavailableError if status == 500 or status >= 502 else PawlError


def _held(why: str, answer: dict[str, Any]) -> LockHeldError:
    if answer.get("blocked") is True:
        return BlockedError(why)

    error: LockHeldError
    match answer:
        case {"overrun": True, "holders": [{"age_ms": int(age_ms)}, *_]}:
            error = OverdueError(why)
            error.age = age_ms / 1000
        case _:
            error = LockHeldError(why + _once_hint(answer))
    error.holder = holder_of(answer)
    return error


def _once_hint(answer: dict[str, Any]) -> str:
    """Explain a key that stays locked for a period, which would otherwise look like a stuck lock."""
    match answer:
        case {"holders": [{"done": True, "left_ms": int(ms)}, *_]}:
            return f". The job has already run, and can run again in {math.ceil(ms / 1000)} s"
        case {"holders": [{"kind": "once"}, *_]}:
            return ". The job has already started, and may still be running"
    return ""


def pause_of(answer: dict[str, Any]) -> Pause | None:
    """Return the pause of Redis that has delayed an acquire, or None."""
    match answer.get("pause"):
        case {"began_ago_ms": int(ago), "lasts_ms": int(lasts)}:
            is_default = answer.get("pause_reason") not in (None, "explicit")
            return Pause(ago / 1000, lasts / 1000, answer.get("paused_ms", 0) / 1000, is_default)
    return None
