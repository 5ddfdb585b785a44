"""Connections between two requests. A TLS handshake costs more than the renewal that follows it."""

import os
import time
from contextlib import suppress

from ._connection import Connection

MAX_IDLE = 32
IDLE_FOR = 2.0  # So short that a retry soon gets a new connection if the old ones have died in silence.


class Pool:
    """It has no mutex, which a fork could leave locked: append and pop are atomic."""

    def __init__(self) -> None:
        self._idle: list[tuple[Connection, int, float]] = []

    def take(self) -> Connection | None:
        with suppress(IndexError):
            while True:
                connection, pid, until = self._idle.pop()
                # A release on a connection that the server has closed would look as if it may have arrived.
                if pid == os.getpid() and time.monotonic() < until and connection.is_open():
                    return connection
                connection.close()  # This sends nothing while the parent has it open.
        return None

    def put(self, connection: Connection) -> None:
        if len(self._idle) < MAX_IDLE:
            self._idle.append((connection, os.getpid(), time.monotonic() + IDLE_FOR))
        else:
            connection.close()

    def clear(self) -> None:
        with suppress(IndexError):
            while True:
                self._idle.pop()[0].close()
