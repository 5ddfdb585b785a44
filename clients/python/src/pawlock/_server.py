"""Requests to pawl serve."""

import base64
import json
import re
import socket
import ssl
import threading
import weakref
from contextlib import suppress
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import Any
from urllib.parse import quote, unquote_to_bytes, urlsplit

from ._errors import LockHeldError, PawlError, UnavailableError
from ._pool import Pool

MAX_ANSWER = 1 << 20
FIELDS: dict[str, dict[str, type]] = {
    "acquire": {"token": int, "left_ms": int, "waited_ms": int, "handle": str},
    "renew": {"left_ms": int},
    "release": {},
    "withdraw": {},
}
NOTHING_DONE = re.compile(
    "this server is stopping.*|the request did not arrive completely|.*nothing was done. Try again"
)


class GoneError(PawlError):
    """The store does not have the claim. If repeated is set, the server got this release before."""

    def __init__(self, message: str, forced: bool, repeated: bool) -> None:
        super().__init__(message)
        self.forced, self.repeated = forced, repeated


class Abort(threading.Event):
    """An event that also ends the request in progress."""

    connection: socket.socket | None = None

    def set(self) -> None:
        super().set()
        if self.connection is not None:
            with suppress(OSError):  # The method of SSLSocket would take the TLS state from the other thread.
                socket.socket.shutdown(self.connection, socket.SHUT_RDWR)


class Server:
    """The address of a server, and the login there."""

    def __init__(self, url: str, token: str | None, ssl_context: ssl.SSLContext | None) -> None:
        # The message leaves out the URL, which may have a password.
        wrong = ValueError(
            "give the URL of pawl serve, such as http://localhost:7295; percent-encode a login"
        )
        try:
            parts = urlsplit(url.strip())
            self._host = (parts.hostname or "").encode("idna").decode()
            self._port = parts.port or (443 if parts.scheme == "https" else 80)
        except ValueError:
            raise wrong from None
        extra = parts.query or parts.fragment or "@" in parts.path
        if parts.scheme not in ("http", "https") or not re.fullmatch("[!-~]+", self._host) or extra:
            raise wrong
        if ssl_context is not None and parts.scheme != "https":
            raise ValueError("ssl_context needs a URL that begins with https://")
        self._tls = (ssl_context or ssl.create_default_context()) if parts.scheme == "https" else None
        self._path = quote(parts.path.rstrip("/"), safe="/%:+,;=")
        self._name = f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}{self._path}"
        self._headers = {"Content-Type": "application/json"}
        if token is not None:
            if parts.username is not None or not re.fullmatch("[ -~]+", token.strip()):
                raise ValueError("token must be one line of ASCII, and the URL must have no login beside it")
            self._headers["Authorization"] = "Bearer " + token.strip()
        elif parts.username is not None:
            login = unquote_to_bytes(f"{parts.username}:{parts.password or ''}")
            self._headers["Authorization"] = "Basic " + base64.b64encode(login).decode()
        self.reached = False
        self._pool = Pool()
        weakref.finalize(self, self._pool.clear)

    def post(
        self, op: str, key: str, body: dict[str, object], timeout: float, abort: Abort | None = None
    ) -> dict[str, Any]:
        """Send one request. After an UnavailableError its outcome is unknown, and it may be repeated."""
        what = f"{op} {key!r} at {self._name}"
        connection = None
        try:
            connection = self._connect(timeout)
            status, text = self._exchange(connection, op, json.dumps(body).encode(), timeout, abort)
        except (OSError, HTTPException) as error:
            if isinstance(error, ssl.SSLError) and error.errno == ssl.SSL_ERROR_SSL:
                raise PawlError(f"{what}: {error}. Check the URL and ssl_context") from error
            message = f"{what}: {error}. Check that pawl serve runs there"
            raise (_nothing_done if connection is None else UnavailableError)(message) from error
        return _decode(op, what, status, text)

    def _connect(self, timeout: float) -> HTTPConnection:
        connection = self._pool.take() or (
            HTTPSConnection(self._host, self._port, timeout=timeout, context=self._tls)
            if self._tls
            else HTTPConnection(self._host, self._port, timeout=timeout)
        )
        if connection.sock is None:
            connection.connect()
        return connection

    def _exchange(
        self, connection: HTTPConnection, op: str, body: bytes, timeout: float, abort: Abort | None
    ) -> tuple[int, bytes]:
        abort = abort or Abort()
        try:
            connection.sock.settimeout(timeout)
            self.reached, abort.connection = True, connection.sock
            if abort.is_set():
                raise ConnectionAbortedError
            connection.request("POST", f"{self._path}/v1/{op}", body, self._headers)
            with connection.getresponse() as answer:
                text = answer.read(MAX_ANSWER)
                abort.connection = None
                if not answer.isclosed() or abort.is_set():  # Nobody may read the rest as another answer.
                    connection.close()
        except BaseException:
            connection.close()
            self._pool.clear()
            raise
        self._pool.put(connection)
        return answer.status, text


def _nothing_done(message: str) -> UnavailableError:
    error = UnavailableError(message)
    error._may_have_arrived = False
    return error


def _decode(op: str, what: str, status: int, text: bytes) -> dict[str, Any]:
    try:
        answer = json.loads(text)
    except ValueError:
        if status in (HTTPStatus.OK, HTTPStatus.GONE, HTTPStatus.LOCKED) and text[:1] in (b"", b"{"):
            raise UnavailableError(f"{what}: the answer was cut off") from None
        answer = None
    why = "the answer is not from pawl serve. Check the URL and the proxy"
    if isinstance(answer, dict):
        if status == HTTPStatus.OK and all(type(answer.get(k)) is kind for k, kind in FIELDS[op].items()):
            return answer
        why = str(answer.get("error", why))
        if status == HTTPStatus.LOCKED:
            raise LockHeldError(why)
        if status == HTTPStatus.GONE:
            raise GoneError(why, answer.get("reason") == "forced", answer.get("repeated") is True)
    message = f"{what}: status {status}: {why}"
    if status in (408, 429) or NOTHING_DONE.fullmatch(why):
        raise _nothing_done(message)
    raise (UnavailableError if status == 500 or status >= 502 else PawlError)(message)
