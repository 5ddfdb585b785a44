"""The requests that lead to a lease."""

import math
import random
import threading
import time
import uuid
from contextlib import suppress

from . import _clock
from ._errors import LockHeldError, PawlError, UnavailableError
from ._lease import Lease, usable
from ._server import Abort, GoneError, Server
from ._timers import Keeper

RETRY_FOR = 5.0  # Even a short wait outlasts a restart of the server.


class AbortedError(Exception):
    """The caller has stopped waiting."""


class Claim:
    """One call of acquire. Its requests share an id, so a retry gets the same grant or place in the queue."""

    def __init__(
        self, server: Server, keeper: Keeper, key: str, ttl: float, fields: dict[str, object]
    ) -> None:
        self.abort = Abort()
        self._server, self._keeper, self._key, self._id = server, keeper, key, uuid.uuid4()
        self._fields = {**fields, "key": key, "ttl_ms": math.ceil(ttl * 1000)}
        # A lost answer shows after the sum of these two, while the store still has the claim.
        self._poll = min(max(ttl / 3, 1), 20)
        self._timeout = min(max(ttl / 3, 2), 5)

    def acquire(self, wait: float) -> Lease:
        try:
            return self._repeat(_clock.now() + wait)
        except UnavailableError:
            self._withdraw_later()
            raise
        except PawlError:
            raise
        except BaseException:  # also KeyboardInterrupt, and the time limit of a task queue
            self._withdraw_later()
            self._withdraw(1)
            raise

    def _repeat(self, end: float) -> Lease:
        failures, failing_since = 0, 0.0
        while not self.abort.is_set():
            sent = _clock.now()
            wait = min(max(end - sent, 0), self._poll)
            try:
                return self._attempt(wait)
            except LockHeldError:
                if wait == 0:
                    raise
                failures = 0
            except UnavailableError:
                if failures == 0:
                    failing_since = sent
                failures += 1
                # Nobody should wait for ever at a wrong address.
                over = _clock.now() >= end or (end == math.inf and not self._server.reached)
                if over and failures > 1 and _clock.now() >= failing_since + RETRY_FOR:
                    raise
                self.abort.wait(min(failures / 10, 1) * random.uniform(0.5, 1))
        raise AbortedError

    def _attempt(self, wait: float) -> Lease:
        sent = _clock.now()
        with suppress(GoneError):
            grant = self._server.post(
                "acquire", self._key, self._body(wait), wait + self._timeout, self.abort
            )
            since = sent + grant["waited_ms"] / 1000
            if _clock.now() < since + usable(grant["left_ms"]) * 2 / 3:  # time is left to renew it
                return Lease(self._server, self._keeper, self._key, grant, since)
            self._give_back(grant["handle"])
        self._id = uuid.uuid4()
        raise UnavailableError(f"acquire {self._key!r}: the grant came too late. Choose a longer ttl")

    def _body(self, wait: float) -> dict[str, object]:
        return {**self._fields, "id": str(self._id), "wait_ms": math.ceil(wait * 1000)}

    def _withdraw(self, timeout: float) -> None:
        with suppress(PawlError):
            self._server.post("withdraw", self._key, self._body(0), timeout)

    def _withdraw_later(self) -> None:
        """Behind a proxy the last request may go on until its wait is over, and queue or be granted."""

        def repeat() -> None:
            for pause in (1, self._poll + self._timeout):
                time.sleep(pause)
                self._withdraw(self._timeout)

        with suppress(RuntimeError):  # Without a thread, the claim ends with its TTL.
            threading.Thread(target=repeat, name="pawl withdrawal", daemon=True).start()

    def _give_back(self, handle: str) -> None:
        """A release without an answer may still arrive, so the id must not be granted again."""
        with suppress(PawlError):
            self._server.post("release", self._key, {"handle": handle, "retry": True}, self._timeout)
