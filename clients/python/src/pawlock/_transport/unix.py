"""Runs the pawl binary on Linux and macOS, where a private server listens on a Unix socket.

This module calls posix and _socket directly, because a native renewal thread may have to start a server, and
gevent and eventlet don't patch those two. Neither does pyfakefs, whose fake os module can't see the server's
socket, and whose file descriptors collide with unrelated real ones.
"""

import _socket
import os
import posix
import select
import shutil
import signal
import socket
import sys
import weakref
from contextlib import suppress
from types import BuiltinFunctionType, ModuleType
from typing import Any, NoReturn

from .._errors import PawlError
from .._runtime import native, signals
from .connection import Connection, dial
from .link import PROTOCOL, Link
from .startup import ARGUMENTS, START_TIMEOUT, read_start

assert sys.platform != "win32"  # for type checkers

PROGRAM_FILE = "pawl"
MAX_IDLE = 32  # connections in a pool
MAKE_EXECUTABLE = "Make it executable with chmod +x: zip files and CI artifacts can drop that permission"


def which(program: str) -> str | None:
    """Find program. Fall back to a non-executable file, so that the error can say how to fix it."""
    return shutil.which(program) or shutil.which(program, os.F_OK)


def become(command: list[str]) -> NoReturn:
    for ignored_by_python in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(ignored_by_python, signal.SIG_DFL)
    try:
        os.execv(command[0], command)
    except PermissionError as error:
        sys.exit(f"cannot start {command[0]}: {error.strerror}. {MAKE_EXECUTABLE}")


class Process:
    def __init__(self, program: str, environment: dict[str, str]) -> None:
        self._link: Link | None = None
        ours, theirs = _socket.socketpair()
        try:
            try:
                self._end = self._spawn(program, environment, theirs.fileno())
            finally:
                theirs.close()
            ours.settimeout(START_TIMEOUT)
            self.socket, self._upgrade, self.warnings, self.traits = read_start(ours.recv)
        except PermissionError as error:
            raise PawlError(
                f"cannot start {program}: {error.strerror}. {MAKE_EXECUTABLE}. "
                "On a noexec mount, copy it elsewhere and pass the copy: Client(url, program=...)"
            ) from error
        except OSError as error:
            if signals.is_from_handler(error):
                raise
            raise PawlError(f"cannot start {program}: {error}") from error
        finally:
            ours.close()

    def _spawn(self, program: str, environment: dict[str, str], output: int) -> "weakref.finalize[Any, Any]":
        reader, writer = posix.pipe()
        copies: list[int] = []
        try:
            sources = [_above_standard_streams(fd, copies) for fd in (reader, output, output)]
            actions: list[tuple[int, ...]] = [(os.POSIX_SPAWN_CLOSE, fd) for fd in _inheritable()]
            actions += [(os.POSIX_SPAWN_DUP2, source, target) for target, source in enumerate(sources)]
            pid = posix.posix_spawn(program, [program, *ARGUMENTS], environment, file_actions=actions)
        except BaseException:
            posix.close(writer)
            raise
        finally:
            for fd in (reader, *copies):
                posix.close(fd)

        self._pid = pid
        self._parent = os.getpid()
        self._input = writer
        self._pipe = posix.fstat(writer)
        end = weakref.finalize(self, _stop_using, writer, self._pipe, pid, self._parent)
        end.atexit = False  # type: ignore[misc]  # Another exit handler may still release a lock.
        return end

    def connect(self, sockets: ModuleType, timeout: float) -> Connection:
        """Connect to the server. Raise ConnectionRefusedError only if it has exited."""
        self._check_owner()
        try:
            connected = dial(sockets, socket.AF_UNIX, self.socket, timeout)
        except ConnectionRefusedError as error:
            if not self._is_running():
                raise
            raise ConnectionError(str(error)) from error  # macOS also refuses if the backlog is full.
        return PolledConnection(connected) if _has_native_poll() else Connection(connected)

    def _is_running(self) -> bool:
        """Report whether the server is known to be running."""
        with signals.Suppress(OSError, AttributeError):  # Some builds of Python have no select.poll.
            if os.getpid() == self._parent:
                return posix.waitpid(self._pid, os.WNOHANG)[0] == 0

            # A fork can't wait for the server. The input reports an error once nobody reads it.
            if os.path.samestat(posix.fstat(self._input), self._pipe):
                watcher = native.original("poll", select)()
                watcher.register(self._input, select.POLLOUT)
                return not any(events & (select.POLLERR | select.POLLHUP) for _, events in watcher.poll(0))
        return False

    def link(self) -> Link | None:
        """Return this process's link to the server, unless it can't have one now. It does not block."""
        if self._upgrade != PROTOCOL or not _has_native_poll() or sys.is_finalizing():
            return None
        if (link := self._link) and link.is_usable():
            return link
        self._link = link = None
        with signals.Suppress(OSError):  # The request then takes a thread, which restarts a dead server.
            self._check_owner()
            self._link = link = Link(dial(socket, socket.AF_UNIX, self.socket, 0))
        return link

    def abandon(self) -> None:
        """Stop using a server that accepts no connections, and remove its socket and directory."""
        self._end()
        with signals.Suppress(OSError):
            self._check_owner()
            posix.unlink(self.socket)
            posix.rmdir(os.path.dirname(self.socket))

    def _check_owner(self) -> None:
        """Check who owns the socket's directory. If it was deleted, another user may have recreated it."""
        if posix.lstat(os.path.dirname(self.socket)).st_uid != os.geteuid():
            raise PermissionError(f"{self.socket} belongs to another user")


class Users:
    """Does nothing on Unix: a fork may still use the server, and its open files can be deleted anyway."""

    all_closed = False

    def add(self, user: object) -> None:
        pass

    def remove(self, user: object, process: Process) -> None:
        pass


class PolledConnection(Connection):
    """The fast path for a native socket without TLS. It needs select.poll.

    A request takes four system calls instead of seven, because the socket stays non-blocking. Each call
    passes the GIL to another thread, which costs a busy process more than the call itself.
    """

    def __init__(self, connected: socket.socket) -> None:
        super().__init__(connected)
        connected.settimeout(0)
        self._timeout = 0.0
        self._readable = select.poll()
        self._readable.register(connected, select.POLLIN)

    def is_open(self) -> bool:
        return not self._readable.poll(0)

    def _send(self, request: bytes, timeout: float) -> None:
        self._timeout = timeout
        try:
            sent = self._socket.send(request)
        except BlockingIOError:
            sent = 0
        if sent < len(request):
            super()._send(request[sent:], timeout)
            self._socket.settimeout(0)

    def _read(self, size: int) -> bytes:
        if not self._unread and not self._readable.poll(self._timeout * 1000):
            raise TimeoutError("timed out")
        return super()._read(size)


def _has_native_poll() -> bool:
    """Report whether select.poll and sockets are both native. gevent and eventlet may patch only one."""
    return isinstance(getattr(select, "poll", None), BuiltinFunctionType) and not native.green()


def _above_standard_streams(fd: int, copies: list[int]) -> int:
    """Return fd, or a copy above 2. The caller closes the copies.

    A process that has closed its standard streams gets their numbers for new files. On macOS, a descriptor
    that posix_spawn duplicates onto itself is still closed at the exec.
    """
    while fd <= 2:
        fd = posix.dup(fd)
        copies.append(fd)
    return fd


def _inheritable() -> list[int]:
    """Return the file descriptors that a child would inherit, such as a web server's listening socket."""
    found = []
    with signals.Suppress(OSError):
        for fd in map(int, posix.listdir("/dev/fd")):
            with signals.Suppress(OSError):
                if fd > 2 and posix.get_inheritable(fd):
                    found.append(fd)
    return found


def _stop_using(writer: int, pipe: os.stat_result, pid: int, parent: int) -> None:
    with suppress(OSError):
        # A daemon closes all files and reuses their descriptors, so check that this is still the pipe.
        if os.path.samestat(posix.fstat(writer), pipe):
            posix.close(writer)

    def reap() -> None:
        with suppress(ChildProcessError):
            posix.waitpid(pid, 0)

    if os.getpid() == parent:
        with suppress(
            RuntimeError
        ):  # The garbage collector calls this, so it must not take the threading module's locks.
            native.start_bare_thread(reap)
