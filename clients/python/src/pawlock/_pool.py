"""Connections between two requests. A TLS handshake costs more than the renewal that follows it."""

import os
import ssl
import time
from contextlib import suppress
from http.client import HTTPConnection

MAX_IDLE = 32
IDLE_FOR = 2.0  # So short that a retry soon gets a new connection if the old ones have died in silence.


class Pool:
    """It has no mutex, which a fork could leave locked: append and pop are atomic."""

    def __init__(self) -> None:
        self._idle: list[tuple[HTTPConnection, int, float]] = []

    def take(self) -> HTTPConnection | None:
        with suppress(IndexError):
            while True:
                connection, pid, until = self._idle.pop()
                if pid == os.getpid() and time.monotonic() < until and _is_open(connection):
                    return connection
                connection.close()  # This sends nothing while the parent has it open.
        return None

    def put(self, connection: HTTPConnection) -> None:
        if connection.sock is not None and len(self._idle) < MAX_IDLE:
            self._idle.append((connection, os.getpid(), time.monotonic() + IDLE_FOR))
        else:
            connection.close()

    def clear(self) -> None:
        while connection := self.take():
            connection.close()


def _is_open(connection: HTTPConnection) -> bool:
    """A release on a connection that the server has closed would look as if it may have arrived."""
    try:
        connection.sock.settimeout(0)
        connection.sock.recv(1)
    except OSError as error:
        return isinstance(error, BlockingIOError | ssl.SSLWantReadError)
    return False
