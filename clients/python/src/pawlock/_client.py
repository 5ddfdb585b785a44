"""The kinds of locks."""

import math
import os
import socket
import ssl
import time
from collections.abc import Callable
from datetime import timedelta
from types import TracebackType
from typing import TYPE_CHECKING, Any, TypeVar

from . import _clock, _handle, _hosts, _tasks
from ._claim import RETRY_FOR, Claim
from ._election import Election
from ._errors import LockLostError, PawlError, UnavailableError
from ._lease import Lease, usable
from ._lock import Kind, Lock
from ._multi import Multi
from ._private import private_server
from ._server import GoneError, Server
from ._shared import SharedServer, names_a_store
from ._timers import Keeper
from ._turns import Abort

if TYPE_CHECKING:
    from typing_extensions import Self

DEFAULT_URL = "http://localhost:7295"
CLOSE_FOR = 5.0
LOOK_TIMEOUT = 12.0  # The server gives its store ten seconds.

Duration = float | timedelta
T = TypeVar("T")


class Client:
    """Makes locks in the store at url. Threads, event loops and forks may share it.

    For the URL of a store, such as redis://localhost, it starts a private pawl serve: program is
    the path of pawl, or its name in PATH. The default is the one in the wheel, if that has one.
    A wrong URL raises ValueError, and a missing program
    PawlError. An http or https URL names a pawl serve that runs already. Log in there with token,
    or with user:password@ in the URL. The default is PAWL_URL, or else http://localhost:7295.

    label is the name that others see, by default host:pid.

    retry is how long a try and a release are repeated while the server or the store fails. With 0 they
    are sent once. The default is 5 seconds for a try, and 15 for a release. Renewals ignore it.

    Times are seconds or a timedelta. ttl is how long a lock outlives a holder that has crashed.
    wait is how long to wait for a lock: 0 tries once, and None has no limit. max_hold is how long
    after its grant a lock is lost, although it could be renewed.

    With auto_renew=False only lease.renew() restarts the TTL, so a holder that hangs loses its lock.
    """

    def __init__(
        self,
        url: str | None = None,
        *,
        token: str | None = None,
        ssl_context: ssl.SSLContext | None = None,
        label: str | None = None,
        program: str | os.PathLike[str] = "pawl",
        retry: Duration | None = None,
    ) -> None:
        _hosts.require_threads()
        if retry is not None:
            retry = 0 if retry in (0, timedelta()) else _seconds("retry", None, retry)
        has_login = token is not None or ssl_context is not None
        if url is None:
            url = os.environ.get("PAWL_URL", "").strip()
            if not url or (has_login and names_a_store(url)):  # Then PAWL_URL is meant for that server.
                url = DEFAULT_URL
        if not isinstance(url, str):
            raise TypeError(f"url is a {type(url).__name__}: give a str, such as redis://localhost")
        if not names_a_store(url):
            self._server = Server(SharedServer(url, token, ssl_context), retry)
        elif has_login:
            raise ValueError(
                "token and ssl_context are for pawl serve: put the login of a store into its URL"
            )
        else:
            self._server = Server(private_server(url, program), retry)
        self._label, self._keeper = label, Keeper()

    def mutex(
        self,
        key: str,
        *,
        ttl: Duration = 30,
        wait: Duration | None = None,
        max_hold: Duration | None = None,
        auto_renew: bool = True,
    ) -> Lock:
        """Return a lock for one holder."""
        return self._lock(key, ttl, wait, max_hold, auto_renew)

    def semaphore(
        self,
        key: str,
        slots: int,
        *,
        ttl: Duration = 30,
        wait: Duration | None = None,
        max_hold: Duration | None = None,
        auto_renew: bool = True,
    ) -> Lock:
        """Return a lock for up to slots holders. Use the same number everywhere."""
        if type(slots) is not int or slots < 1:
            raise ValueError(f"slots of {key!r} is {slots!r}: give a whole number above 0")
        return self._lock(key, ttl, wait, max_hold, auto_renew, slots=slots)

    def read_lock(
        self,
        key: str,
        *,
        ttl: Duration = 30,
        wait: Duration | None = None,
        max_hold: Duration | None = None,
        auto_renew: bool = True,
    ) -> Lock:
        """Return a lock that readers share, and that excludes writers."""
        return self._lock(key, ttl, wait, max_hold, auto_renew, shared=True)

    def write_lock(
        self,
        key: str,
        *,
        ttl: Duration = 30,
        wait: Duration | None = None,
        max_hold: Duration | None = None,
        auto_renew: bool = True,
    ) -> Lock:
        """Return a lock that excludes readers and writers. It is the mutex of key."""
        return self._lock(key, ttl, wait, max_hold, auto_renew)

    def once(
        self,
        key: str,
        every: Duration,
        *,
        ttl: Duration = 30,
        wait: Duration | None = 0,
        max_hold: Duration | None = None,
        auto_renew: bool = True,
    ) -> Lock:
        """Return a lock that is granted once in a period. A run that fails uses up the period too."""
        return self._lock(
            key, ttl, wait, max_hold, auto_renew, every_ms=math.ceil(_seconds("every", key, every) * 1000)
        )

    def multi(self, *locks: Lock, wait: Duration | None = None, auto_renew: bool = True) -> Multi:
        """Return locks of this client as one: you hold all or none. wait limits the wait for all together.

        Every client takes the keys in the same order, so two of them never wait for each other.
        auto_renew=False applies to all the locks. Otherwise each keeps its own setting.
        """
        if not locks or not all(isinstance(one, Lock) and one._kind.server is self._server for one in locks):
            raise ValueError(
                "multi needs locks of this client: write multi(client.mutex(a), client.mutex(b))"
            )
        _check_auto_renew(locks[0]._key, auto_renew)
        return Multi(locks, _patience(locks[0]._key, wait), auto_renew)

    def election(self, key: str, *, ttl: Duration = 30, auto_renew: bool = True) -> Election:
        """Return the election of key. The others see a leader by the label of its client."""
        return Election(self.mutex(key, ttl=ttl, auto_renew=auto_renew))

    def resume(self, handle: str, *, max_hold: Duration | None = None, auto_renew: bool = True) -> Lease:
        """Go on with a lease that was detached, in any language, or raise LockLostError.

        Resume a handle only once: two processes that resume it both hold the lock, with one token.
        """
        return self._renew_handle(handle, max_hold, auto_renew)()

    async def resume_async(
        self, handle: str, *, max_hold: Duration | None = None, auto_renew: bool = True
    ) -> Lease:
        """Do what resume does, without blocking the event loop."""
        begin = await _tasks.ask(lambda: self._renew_handle(handle, max_hold, auto_renew))
        return begin()

    def close(self) -> None:
        """End all waits with PawlError, release all leases, and stop using the private server.

        A lease that was still held counts as lost. You need not call close before the process ends.
        On Windows, the last client of a private server waits up to 5 seconds for it to exit.
        """
        keeper = self._own_keeper()
        keeper.closed = True
        give_up = _clock.now() + CLOSE_FOR
        for end in keeper.on_close.copy():
            if _clock.now() >= give_up:
                self._server.close()  # The rest fail at once, and end with their TTL.
            end()
        self._server.close()

    async def aclose(self) -> None:
        """Do what close does, without blocking the event loop."""
        await _tasks.clean_up(self.close, hurry=False)

    def __enter__(self) -> "Self":
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    async def __aenter__(self) -> "Self":
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.aclose()

    def _lock(
        self,
        key: str,
        ttl: Duration,
        wait: Duration | None,
        max_hold: Duration | None,
        auto_renew: bool,
        **kind: int,
    ) -> Lock:
        if not isinstance(key, str):
            raise TypeError(f"key is {key!r}: give a str")
        _check_auto_renew(key, auto_renew)
        ttl_seconds, longest = _seconds("ttl", key, ttl), _limit("max_hold", key, max_hold)
        shares = math.inf if "shared" in kind else kind.get("slots", 1)

        def claim(key: str, wait: float, abort: Abort) -> Claim:
            fields = {**kind, "label": self._label or f"{socket.gethostname()}:{os.getpid()}"}
            return Claim(
                self._server, self._own_keeper(), key, ttl_seconds, longest, fields, wait, abort, auto_renew
            )

        return Lock(key, Kind(self._server, shares, claim, self._holders), _patience(key, wait))

    def _own_keeper(self) -> Keeper:
        if self._keeper.pid != os.getpid():  # Threads don't survive a fork.
            self._keeper = Keeper()
        return self._keeper

    def _holders(self, key: str) -> list[dict[str, Any]]:
        return list(_retry(lambda: self._server.send("lock", key, None, LOOK_TIMEOUT))["holders"])

    def _renew_handle(self, text: str, max_hold: Duration | None, auto_renew: bool) -> Callable[[], Lease]:
        """Return the function that begins the lease. Without that call the lock stays for another try."""
        key, token, shared = _handle.parse(text)
        _check_auto_renew(key, auto_renew)
        longest, keeper = _limit("max_hold", key, max_hold), self._own_keeper()

        def renew() -> tuple[float, dict[str, Any]]:
            sent = _clock.now()
            try:
                answer = self._server.send("renew", key, {"handle": text}, LOOK_TIMEOUT)
            except GoneError as error:
                raise LockLostError(str(error)) from None
            if _clock.now() >= sent + usable(answer["left_ms"]) * 2 / 3:
                raise UnavailableError(f"resume {key!r}: the answer came too late. Try again")
            return sent, {**answer, "token": token, "handle": text.strip()}

        sent, grant = _retry(renew)

        def begin() -> Lease:
            lease = Lease(
                self._server,
                keeper,
                key,
                grant,
                sent,
                longest,
                shared=shared,
                auto_renew=auto_renew,
                resumed=True,
            )
            if keeper.closed:
                lease._stop()
                raise PawlError(f"resume {key!r}: the client is closed")
            keeper.warnings.expect()
            return lease

        return begin


def _retry(request: Callable[[], T]) -> T:
    give_up = _clock.now() + RETRY_FOR
    while True:
        try:
            return request()
        except UnavailableError:
            if _clock.now() >= give_up:
                raise
            time.sleep(0.2)


def _check_auto_renew(key: str, auto_renew: bool) -> None:
    """None means the default for other options, and must not turn the renewals off."""
    if not isinstance(auto_renew, bool):
        raise TypeError(f"auto_renew of {key!r} is {auto_renew!r}: give True or False")


def _patience(key: str, wait: Duration | None) -> float:
    return 0 if wait in (0, timedelta()) else _limit("wait", key, wait)


def _limit(name: str, key: str, value: Duration | None) -> float:
    return math.inf if value is None or value == math.inf else _seconds(name, key, value)


def _seconds(name: str, key: str | None, value: Duration) -> float:
    seconds = value.total_seconds() if isinstance(value, timedelta) else value
    if isinstance(seconds, bool) or not isinstance(seconds, int | float) or not 0 < seconds < math.inf:
        what = name if key is None else f"{name} of {key!r}"
        raise ValueError(f"{what} is {value!r}: give a positive number of seconds, or a timedelta")
    return seconds
