"""The private server: a `pawl serve` child process that this package starts for a store URL.

The server exits when its standard input is closed. That is a pipe, which forks of this process inherit, so
the server exits after the last process that uses it, however that process dies.
"""

import logging
import os
import re
import weakref
from contextlib import suppress
from types import ModuleType
from typing import Any

from .._errors import PawlError
from .._runtime import native
from .._runtime.hosts import warn_of_zombies
from .connection import Connection
from .link import Link
from .program import find
from .system import Process, Users

# A program may make a client for each task. Clients with the same settings share one server.
_servers: "weakref.WeakValueDictionary[object, PrivateServer]" = weakref.WeakValueDictionary()


def private_server(url: str, program: "str | os.PathLike[str]", own: bool = False) -> "PrivateServer":
    """Return a running server. Raise ValueError for a wrong URL, and PawlError if no server starts."""
    if (path := find(program)) is None:
        raise PawlError(
            f"a store URL needs the pawl binary, but {os.fspath(program)!r} was not found. "
            "Install it with the wheel for this system (see docs/start/python.md), "
            "put it in PATH, or pass its path: Client(url, program=...)"
        )
    path = os.path.abspath(path)
    environment = {**os.environ, "PAWL_URL": url}
    environment.pop("_X_AMZN_TRACE_ID", None)  # AWS Lambda changes it for each call.
    if own:
        return PrivateServer(path, environment)
    settings = (path, frozenset(environment.items()))
    try:
        return _servers.get(settings) or _servers.setdefault(settings, PrivateServer(path, environment))
    except ValueError as error:
        if url == os.environ.get("PAWL_URL", "").strip():
            raise
        raise ValueError(str(error).replace("PAWL_URL is not", "the argument of Client is not")) from None


class PrivateServer:
    """Owns the server process, and restarts it if it dies. It exits when this object is collected."""

    name = "the private pawl serve"
    path = ""
    headers = "Host: localhost\r\n"
    advice = "Check the store with pawl doctor"

    def __init__(self, program: str, environment: dict[str, str]) -> None:
        self._program = program
        self._environment = environment
        self.route = object()
        self.store_name = _store_name(environment["PAWL_URL"])
        self._mutexes: dict[int, Any] = {}  # one for each pid, because a fork may leave one locked
        self._users = Users()
        self._process = Process(program, environment)
        self.traits = self._process.traits

        warn_of_zombies()
        for line in self._process.warnings:
            logging.getLogger("pawlock").warning("%s", line)

    def add_user(self, user: object) -> None:
        self._users.add(user)

    def remove_user(self, user: object) -> None:
        """Unregister a closed client. This may block, so don't call it from a finalizer."""
        self._users.remove(user, self._process)

    def link(self) -> Link | None:
        return self._process.link()

    def connect(self, sockets: ModuleType, timeout: float) -> Connection:
        process = self._process
        with suppress(ConnectionRefusedError, FileNotFoundError, PermissionError):
            return process.connect(sockets, timeout)
        with self._mutexes.setdefault(os.getpid(), native.original("allocate_lock")()):
            if self._users.all_closed:  # A request that races with close must not start a server.
                raise ConnectionError("the client is closed")
            if self._process is process:
                try:
                    self._process = Process(self._program, self._environment)
                except (PawlError, ValueError) as error:
                    raise ConnectionError(f"it has exited, and could not be restarted: {error}") from None
                process.abandon()
        return self._process.connect(sockets, timeout)


def _store_name(url: str) -> str:
    """Return the scheme and the hosts of url. Leave out hosts that could be a part of a password."""
    scheme = re.match(r"([\w+-]+)://(.*)", url.strip(), re.DOTALL)
    if not scheme:
        return "the store"
    hosts = re.fullmatch(r"(?:[^/?#,;]*@)?([\w.:,\[\]-]+)(?:[/?#][^@]*)?", scheme[2])
    return f"{scheme[1]}://{hosts[1]}" if hosts else f"the store {scheme[1]}"
