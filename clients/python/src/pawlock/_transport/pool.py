"""Pools idle connections, because a TLS handshake costs more than the renewal that follows it."""

import os
import time
import weakref
from contextlib import suppress

from .._runtime.native import thread_of_greenlets
from .connection import IDLE_FOR, Connection
from .system import MAX_IDLE

# Clients share pools. A program may create a client per task, and each would otherwise keep an idle socket.
_pools: "weakref.WeakValueDictionary[object, Pool]" = weakref.WeakValueDictionary()


def pool_of(route: object, native: bool) -> "Pool":
    """Return the pool of all clients whose connections take this route."""
    return _pools.setdefault((route, native, thread_of_greenlets()), Pool())


class Pool:
    """Idle connections. There is no mutex, which a fork could leave locked: append and pop are atomic."""

    def __init__(self) -> None:
        self._idle: list[tuple[Connection, int, float]] = []
        weakref.finalize(self, _close_all, self._idle)

    def take(self) -> Connection | None:
        while True:
            try:
                connection, pid, until = self._idle.pop()
            except IndexError:
                return None

            # Skip a connection that the server has closed. A release would fail on it with an unknown
            # outcome, although it never arrived.
            if pid == os.getpid() and time.monotonic() < until and connection.is_open():
                return connection
            connection.close()  # In a forked child, this leaves the parent's connection open.

    def put(self, connection: Connection) -> None:
        if len(self._idle) < MAX_IDLE:
            self._idle.append((connection, os.getpid(), time.monotonic() + IDLE_FOR))
        else:
            connection.close()

    def clear(self) -> None:
        _close_all(self._idle)


def _close_all(idle: list[tuple[Connection, int, float]]) -> None:
    with suppress(IndexError):
        while True:
            idle.pop()[0].close()
