"""Requests to pawl serve."""

import _socket
import json
import logging
import math
import socket
import ssl
import time
from collections.abc import Callable
from http.client import HTTPException
from typing import Any, NoReturn, TypeVar
from urllib.parse import quote

from .._errors import STOPPING, PawlError, UnavailableError, code_of, nothing_done
from .._observe.store_watch import StoreWatch
from .._rules.attempts import RETRY_FOR
from .._rules.last_pause import LastPause
from .._rules.outage import OutageWatch
from .._runtime import clock, signals
from .._transport.connection import Connection
from .._transport.link import Exchange, Link, Response
from .._transport.pool import Pool, pool_of
from .._transport.private import PrivateServer
from .._transport.shared import SharedServer
from .responses import FROM_THE_STORE, decode, fields_of, pause_of
from .turns import Abort, Turn, at_once

# Request headers. Each is sent with the value "true".
SINGLE_USE = "Pawl-Single-Use"
DETACH = "Pawl-Detach"
HAND_OVER = "Pawl-Hand-Over"

LOOK_TIMEOUT = 12.0  # The server gives its store ten seconds.

# The limits of send_last, in seconds.
LAST_TIMEOUT = 1.0
RESEND_FOR = 0.5
RESEND_PAUSE = 0.05

T = TypeVar("T")


class Server:
    """The connections of one client to its server."""

    def __init__(
        self, place: SharedServer | PrivateServer, retry: float | None = None, metrics: object = None
    ) -> None:
        self._place: SharedServer | PrivateServer | None = place  # None once the client is closed
        self.retry = retry  # the client's retry option
        self.private = isinstance(place, PrivateServer)
        self.store = id(place) if self.private else place.name  # equal for the clients of one server
        self.store_name = place.store_name if isinstance(place, PrivateServer) else place.name
        self.traits = place.traits
        self.watch = StoreWatch(metrics, self.store_name) if metrics else None

        # True once a shared server accepts a connection, or a private server's store responds.
        self.reached = False
        self.last_pause = LastPause()
        self.outages = OutageWatch()
        self.has_blocks = True  # False once a grant has lacked the tokens that hand-overs need.

        # The current outage. A response from the store resets these.
        self.failing_since = math.inf  # when the first acquire that failed was sent
        self._resend_until = math.inf  # when send_last stops resending

        self._callers = pool_of(place.route, native=False)
        self._renewals = pool_of(place.route, native=True)
        if isinstance(place, PrivateServer):
            place.add_user(self)

    def __reduce__(self) -> NoReturn:
        """Reject pickling. This also covers clients and locks, because they all refer to a Server.

        Defining this method on those classes instead would break copy.copy for them.
        """
        raise TypeError(
            "cannot pickle a pawlock client or its locks, as multiprocessing does with arguments: "
            "pass the URL and create a Client in the other process. With multiprocessing, you can also "
            "create it at module level. With joblib or Dask, create it inside the function"
        )

    def close(self) -> None:
        place, self._place = self._place, None
        self._callers.clear()
        self._renewals.clear()
        if isinstance(place, PrivateServer):
            place.remove_user(self)

    def send(
        self,
        op: str,
        key: str,
        body: dict[str, object] | None,
        timeout: float,
        abort: Abort | None = None,
        *,
        header: str = SINGLE_USE,
        native: bool = False,
        check: Callable[[], None] | None = None,
    ) -> dict[str, Any]:
        """Send one request. After an UnavailableError its outcome is unknown, and it is safe to retry.

        check is called after waiting for the limit on concurrent requests. If it raises, nothing is sent.
        """
        try:
            # An acquire already has its turn. Background renewals bypass the limit, because otherwise a few
            # that hang would block all the others.
            if op == "acquire" or native:
                return self._send(op, key, body, timeout, abort, header, native)
            with self.turn(op) as turn:
                turn.wait_for_answers(f"{op} {key!r}", timeout)
                if check:
                    check()
                return self._send(op, key, body, timeout, abort, header, native)
        except PawlError as error:
            error.key = key
            raise

    def send_last(self, op: str, key: str, body: dict[str, object], header: str = SINGLE_USE) -> None:
        """Send a release or a withdrawal that nobody will retry, because the process may be about to exit.

        systemd sends SIGTERM to a service and to its private server together. That server rejects requests
        until it has closed its socket, and the next request then starts another server.
        """
        give_up = math.inf
        while True:
            try:
                self.send(op, key, body, LAST_TIMEOUT, header=header)
                return
            except UnavailableError as error:
                if not self.private:  # A shared server's restart can take any time.
                    raise
                if not _may_be_stopping(error):  # A new server would not repair the store.
                    raise

                # All requests share one deadline. Otherwise each lease would prolong Client.close.
                now = clock.now()
                self._resend_until = min(self._resend_until, now + RESEND_FOR)
                give_up = min(give_up, self._resend_until)  # Any thread's response resets _resend_until.
                if now >= give_up:
                    raise
            time.sleep(RESEND_PAUSE)

    def note_failed_acquire(self, sent: float) -> None:
        self.failing_since = min(self.failing_since, sent)

    def turn(self, op: str) -> Turn:
        """Return a place in the queue that limits how many requests for op are in flight."""
        return Turn((self.store, op), at_once())

    def link(self) -> Link | None:
        """Return the link for asyncio requests, which need no worker thread, or None."""
        place = self._place
        return place.link() if isinstance(place, PrivateServer) else None

    def renew_on_link(
        self,
        key: str,
        handle: str,
        timeout: float,
        on_outcome: Callable[[dict[str, Any] | PawlError], None],
        more_follow: bool,
    ) -> bool:
        """Send a renewal without waiting for it, or return False if there is no link.

        on_outcome gets what send would return or raise. It is called from any thread, and must not block.
        """
        if not (link := self.link()):
            return False
        sent = clock.now()

        def on_response(response: Response) -> None:
            on_outcome(self.outcome_of("renew", key, sent, response or OSError("it could not be sent")))

        link.send(Exchange("renew", "", {"handle": handle}, timeout), on_response, more_follow)
        return True

    def outcome_of(
        self, op: str, key: str, sent: float, response: tuple[int, bytes] | OSError
    ) -> dict[str, Any] | PawlError:
        """Return what send would return or raise, for a request on the link."""
        what = f"{op} {key!r} at {PrivateServer.name}"
        if isinstance(response, OSError):
            if self.watch:
                self.watch.failed(op, sent)
            failure = UnavailableError(f"{what}: {response}. {PrivateServer.advice}", key=key)
            failure.__cause__ = response
            return failure
        try:
            return self._read(op, key, what, sent, *response)
        except PawlError as error:
            error.key = key
            return error

    def _send(
        self,
        op: str,
        key: str,
        body: dict[str, object] | None,
        timeout: float,
        abort: Abort | None,
        header: str,
        native: bool,
    ) -> dict[str, Any]:
        if (place := self._place) is None:
            raise PawlError(f"{op} {key!r}: the client is closed")
        what = f"{op} {key!r} at {place.name}"
        request = _encode(place, op, key, body, header)

        # Renewals run in native threads, and need native sockets. Other callers may be greenlets, which need
        # the patched socket module.
        pool, sockets = (self._renewals, _socket) if native else (self._callers, socket)
        connection = None
        sent = clock.now()
        try:
            connection = pool.take() or place.connect(sockets, timeout)
            self.reached |= not self.private
            status, text = self._exchange(connection, pool, request, timeout, abort)
        except (OSError, HTTPException) as error:
            if signals.is_from_handler(error):
                raise

            is_cancelled = abort and abort.is_set()
            if self.watch and not is_cancelled:
                self.watch.failed(op, sent, native)
            if isinstance(error, ssl.SSLError) and error.errno == ssl.SSL_ERROR_SSL:
                raise PawlError(f"{what}: {error}. Check the URL and ssl_context") from error

            message = f"{what}: {error}. {place.advice}"
            if connection is None:
                raise nothing_done(message) from error
            raise UnavailableError(message) from error

        return self._read(op, key, what, sent, status, text, native)

    def _read(
        self, op: str, key: str, what: str, sent: float, status: int, text: bytes, native: bool = False
    ) -> dict[str, Any]:
        answer = fields_of(text)
        pause = pause_of(answer or {})
        if self.watch:
            self.watch.responded(op, sent, status, answer or {}, pause, native)

        if pause and pause.is_default:
            began = clock.now() - pause.began_ago
            self.last_pause.note(began, began + pause.lasts)

        answered = status in FROM_THE_STORE
        if answered:
            self._resend_until = math.inf
        if answered or b'"starting":true' in text:
            self.reached = True
            self.failing_since = math.inf

        if answered and op == "acquire" and self.outages.answered(key, sent):
            # This has the warning's level, so that no filter hides only the end.
            logging.getLogger("pawlock").warning("%s grants locks again", self.store_name)
        return decode(op, what, status, text, answer, self.private)

    def _exchange(
        self, connection: Connection, pool: Pool, request: bytes, timeout: float, abort: Abort | None
    ) -> tuple[int, bytes]:
        try:
            if abort:
                abort.on_set(connection.interrupt)
                if abort.is_set():
                    raise ConnectionAbortedError
            status, text, reusable = connection.exchange(request, timeout)
        except BaseException:
            connection.close()
            pool.clear()
            raise
        finally:
            if abort:
                abort.on_set(None)

        if reusable and self._place and not (abort and abort.is_set()):
            pool.put(connection)
        else:
            connection.close()
        return status, text


def with_retries(request: Callable[[], T]) -> T:
    """Repeat an idempotent request for RETRY_FOR, as long as it raises UnavailableError."""
    give_up = clock.now() + RETRY_FOR
    while True:
        try:
            return request()
        except UnavailableError:
            if clock.now() >= give_up:
                raise
            time.sleep(0.2)


def _may_be_stopping(error: UnavailableError) -> bool:
    """Report whether the server said that it is stopping, or the connection to it has failed."""
    if code_of(error) == STOPPING:
        return True
    connection_error = error.__cause__
    return connection_error is not None and not isinstance(connection_error, TimeoutError)


def _encode(
    place: SharedServer | PrivateServer, op: str, key: str, body: dict[str, object] | None, header: str
) -> bytes:
    if body is None:
        return f"GET {place.path}/v1/{op}?key={quote(key, safe='')} HTTP/1.1\r\n{place.headers}\r\n".encode()
    text = json.dumps(body)  # only ASCII
    extra = f"{header}: true\r\n" if header else ""
    return (
        f"POST {place.path}/v1/{op} HTTP/1.1\r\n{place.headers}Accept-Encoding: identity\r\n"
        f"{extra}Content-Type: application/json\r\nContent-Length: {len(text)}\r\n\r\n{text}"
    ).encode()
