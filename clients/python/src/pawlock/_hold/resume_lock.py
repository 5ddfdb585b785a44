"""Keeps two processes from resuming one handle.

Both would send the same claim ID, so the store can't tell them apart. resume therefore first acquires a
resume lock: an ordinary mutex, whose key is derived from the claim, as in resumelock.go. Each renewal of
the lease renews the resume lock first, so the lease never outlasts it.

The resume lock is released only when this process can no longer affect the claim. If the claim's release may
still be in flight, the resume lock is left to expire, or that release could end the next resumed lease.
"""

import hashlib
import os
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from .._errors import LockHeldError, PawlError, UnavailableError, is_denial
from .._requests.responses import GoneError
from .._requests.server import Server
from .._rules.handle import Handle


class ResumeLock:
    """The resume lock of one call of resume. It does nothing if the store will never grant it."""

    def __init__(self, server: Server, handle: Handle, label: str) -> None:
        self._server = server
        self._lock_key = handle.key

        # A digest, because the claim ID is a secret, and the key may be as long as the store allows.
        digest = hashlib.sha256(f"{handle.id}\n{handle.key}".encode(errors="replace")).hexdigest()
        self._key = f"pawl-resumed/{digest[:32]}"
        self._claim: dict[str, object] = {
            "key": self._key,
            "id": os.urandom(16).hex(),
            "label": label,
            "ttl_ms": handle.ttl_ms,
        }
        self._is_possible = bool(handle.id and handle.ttl_ms)  # Otherwise the server rejects the handle.
        self._may_be_stored = False
        self._handle = ""

    def is_held(self) -> bool:
        return bool(self._handle)

    def acquire(self, timeout: float) -> None:
        """Try once, unless it is held already. After an UnavailableError, try again or call release."""
        if self._handle or not self._is_possible:
            return

        try:
            with self._server.turn("resume") as turn:
                turn.wait_for_answers(f"resume {self._lock_key!r}", timeout)
                self._may_be_stored = True
                self._handle = self._server.send("acquire", self._key, self._claim, timeout)["handle"]
        except LockHeldError as held:
            self._may_be_stored = False
            who = f" by {held.holder.label}" if held.holder and held.holder.label else ""
            error = LockHeldError(
                f"resume {self._lock_key!r}: the handle is already resumed{who}. "
                "If that process has died, wait until the lock expires, and acquire it again"
            )
            error.holder = held.holder
            raise error from None
        except GoneError:  # An earlier try was granted, and has expired.
            self._claim["id"] = os.urandom(16).hex()
            raise UnavailableError(f"resume {self._lock_key!r}: the response arrived too late") from None
        except PawlError as error:
            if isinstance(error, UnavailableError) and not is_denial(error):
                raise
            self._may_be_stored = False
            self._is_possible = False

    def renew_lock_if_free(self, renew_lock: Callable[[float], dict[str, Any]], timeout: float) -> None:
        """Keep the lock alive while a pause of Redis refuses the resume lock. Raise GoneError if it is lost.

        If another process has the resume lock, the lock must expire with it. Otherwise that process could
        freeze, and both would write with one token.
        """
        try:
            if not self._server.send("lock", self._key, None, timeout)["holders"]:
                renew_lock(timeout)
        except GoneError:
            raise
        except PawlError:
            pass  # The next call tries again.

    def renew_before(
        self, renew_lock: Callable[[float], dict[str, Any]], timeout: float, native: bool = False
    ) -> dict[str, Any]:
        """Renew the resume lock and then the lock, within timeout, and return the lock's response.

        A lost resume lock raises GoneError too, because another process can then resume the handle.
        """
        if not self._handle:
            return renew_lock(timeout)

        try:
            own = self._server.send("renew", self._key, {"handle": self._handle}, timeout / 2, native=native)
        except GoneError as gone:
            why = f"lock {self._lock_key!r} is lost, because the resume lock of its resumed handle is: {gone}"
            raise GoneError(why, gone.reason, repeated=False) from None

        answer = renew_lock(timeout / 2)
        return {**answer, "left_ms": min(answer["left_ms"], own["left_ms"])}

    def release(self) -> None:
        """Release or withdraw it. After a failure it expires by its TTL."""
        if not self._may_be_stored:
            return

        with suppress(PawlError):
            if self._handle:
                self._server.send_last("release", self._key, {"handle": self._handle})
            else:
                self._server.send_last("withdraw", self._key, self._claim)
        self._may_be_stored = False
