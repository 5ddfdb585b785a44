"""Turns a handle into a lease."""

from functools import partial
from typing import Any

from . import _clock, _handle, _hosts
from ._errors import LockLostError, PawlError, UnavailableError
from ._events import AcquireEvents
from ._keeper import Keeper
from ._lease import Lease, usable
from ._marker import Marker
from ._server import LOOK_TIMEOUT, GoneError, Server, with_retries


class Resumption:
    """One call of Client.resume: renew blocks, and then either begin or abandon follows.

    A failure never releases the lock, so the handle can be resumed again.
    """

    def __init__(
        self,
        server: Server,
        keeper: Keeper,
        text: str,
        label: str,
        max_hold: float,
        auto_renew: bool,
        guards_rows: bool,
    ) -> None:
        self._server = server
        self._keeper = keeper
        self._text = text.strip()
        self._handle = _handle.parse(text)
        self._max_hold = max_hold
        self._auto_renew = auto_renew
        self._marker = Marker(server, self._handle, label)

        self._guards_rows = guards_rows and not (self._handle.shared or self._handle.once)
        if self._guards_rows:
            _hosts.refuse_open_transaction(self._handle.key)

    def renew(self) -> tuple[float, dict[str, Any]]:
        """Acquire the marker, and renew the lock. Return when that began, and the grant."""
        try:
            return with_retries(self._attempt)
        except BaseException:
            self.abandon()
            raise

    def abandon(self) -> None:
        self._marker.release()

    def begin(self, sent: float, grant: dict[str, Any], events: AcquireEvents | None) -> Lease:
        lease = Lease(
            self._server,
            self._keeper,
            self._handle.key,
            grant,
            sent,
            self._max_hold,
            shared=self._handle.shared,
            auto_renew=self._auto_renew,
            resumed=True,
            once=self._handle.once,
            guards_rows=self._guards_rows,
            marker=self._marker if self._marker.is_held() else None,
        )
        if self._keeper.closed:
            lease._stop()
            self.abandon()
            raise self._closed_error()

        self._keeper.warnings.expect()
        if events:
            lease._observe(events, undo=partial(lease._hand_over, None))
        return lease

    def _attempt(self) -> tuple[float, dict[str, Any]]:
        key = self._handle.key
        if self._keeper.closed:
            raise self._closed_error()

        self._marker.acquire(LOOK_TIMEOUT)
        renew_lock = partial(self._server.send, "renew", key, {"handle": self._text})
        sent = _clock.now()
        try:
            answer = self._marker.renew_before(renew_lock, LOOK_TIMEOUT)
        except GoneError as error:
            raise LockLostError(str(error)) from None

        if _clock.now() >= sent + usable(answer["left_ms"]) * 2 / 3:
            raise UnavailableError(f"resume {key!r}: the response arrived too late. Try again")
        return sent, {**answer, "token": self._handle.token, "handle": self._text}

    def _closed_error(self) -> PawlError:
        return PawlError(f"resume {self._handle.key!r}: the client is closed")
