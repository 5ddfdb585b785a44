"""Runs the pawl binary on Windows, where a private server listens on a loopback port and needs a secret."""

import _winapi
import msvcrt
import os
import signal
import socket
import struct
import subprocess
import sys
import time
import weakref
from contextlib import suppress
from types import ModuleType
from typing import NoReturn

from .._errors import PawlError
from .._runtime import native, signals
from .connection import Connection, dial
from .link import Link
from .startup import ARGUMENTS, START_TIMEOUT, read_start

assert sys.platform == "win32"  # for type checkers

PROGRAM_FILE = "pawl.exe"
EXIT_TIMEOUT = 5.0
MAX_IDLE = 128  # Enough to keep all connections of a burst, because a closed one blocks its port for minutes.


def which(program: str) -> str | None:
    """Unlike shutil.which, this does not search the working directory, which may belong to somebody else."""
    file = program if program.lower().endswith(".exe") else program + ".exe"
    if os.path.dirname(file):
        return file if os.path.isfile(file) else None
    folders = filter(os.path.isabs, (folder.strip('"') for folder in os.get_exec_path()))
    return next(filter(os.path.isfile, (os.path.join(folder, file) for folder in folders)), None)


def become(command: list[str]) -> NoReturn:
    """Run command, and exit with its exit code. os.execv would exit immediately with code 0."""
    for handled_by_command in (signal.SIGINT, signal.SIGBREAK):
        signal.signal(handled_by_command, signal.SIG_IGN)
    child = subprocess.Popen(command, stdin=sys.stdin, stdout=sys.stdout, stderr=sys.stderr)
    _kill_with_this_process(child.pid)
    code = child.wait()
    sys.exit(code if code < 1 << 31 else code - (1 << 32))  # Python takes a signed number.


def _kill_with_this_process(pid: int) -> None:
    """Put pid, but not its children, in a job object. If that fails, pawl still supervises its command."""
    import ctypes  # imported here, because only the pawl command needs it

    extended_limit_information = 9
    kill_on_job_close = 0x2000
    silent_breakaway_ok = 0x1000
    size = 144 if sys.maxsize > 1 << 32 else 112  # of JOBOBJECT_EXTENDED_LIMIT_INFORMATION
    limits = struct.pack("16xI", kill_on_job_close | silent_breakaway_ok).ljust(size, b"\0")
    kernel = ctypes.WinDLL("kernel32")
    job = ctypes.c_void_p(kernel.CreateJobObjectW(None, None))
    process = ctypes.c_void_p(kernel.OpenProcess(_winapi.PROCESS_ALL_ACCESS, False, pid))
    if kernel.SetInformationJobObject(job, extended_limit_information, limits, size):
        kernel.AssignProcessToJobObject(job, process)


class Process:
    """A running server. Its secret stays out of a request's local variables, which error trackers record."""

    def __init__(self, program: str, environment: dict[str, str]) -> None:
        self._secret = os.urandom(32).hex()
        ours, theirs = os.pipe()
        try:
            try:
                self._spawn(program, environment, theirs)
            finally:
                os.close(theirs)
            self._await_start(ours)
        except OSError as error:
            if signals.is_from_handler(error):
                raise
            raise PawlError(f"cannot start {program}: {error}") from error
        finally:
            os.close(ours)

    def _spawn(self, program: str, environment: dict[str, str], output: int) -> None:
        reader, writer = os.pipe()
        self._end = weakref.finalize(self, os.close, writer)
        self._end.atexit = False  # type: ignore[misc]  # Another exit handler may still release a lock.
        try:
            self._child = _Child(
                [program, *ARGUMENTS],
                env={**environment, "PAWLOCK_SECRET": self._secret},
                stdin=reader,
                stdout=output,
                stderr=output,
                creationflags=subprocess.CREATE_NO_WINDOW,  # its own console, out of reach of Ctrl-C
            )
        finally:
            os.close(reader)

    def _await_start(self, output: int) -> None:
        deadline = time.monotonic() + START_TIMEOUT
        try:
            start = read_start(lambda size: _read_pipe(output, size, deadline))
        except BaseException:
            with suppress(OSError):  # It is exiting already.
                self._child.kill()
            self._end()
            raise
        self.warnings = start.warnings
        self.traits = start.traits
        self._port = int(start.socket.rpartition(":")[2])

    def connect(self, sockets: ModuleType, timeout: float) -> Connection:
        """Connect to the server. Raise ConnectionRefusedError only if it has exited, or was told to exit."""
        self._check_alive()
        try:
            connected = dial(sockets, socket.AF_INET, ("127.0.0.1", self._port), timeout)
        except OSError as error:
            if signals.is_from_handler(error):
                raise
            self._check_alive()
            raise ConnectionError(str(error)) from error  # A live server refuses if its backlog is full.
        try:
            self._check_alive()
            connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        except BaseException:
            connected.close()
            raise
        return _AuthorizedConnection(connected, self._child, self._secret)

    def link(self) -> Link | None:
        """Return None: a link needs select.poll, which Windows lacks, so each request uses a thread."""
        return None

    def abandon(self) -> None:
        self._end()

    def await_exit(self) -> None:
        with suppress(subprocess.TimeoutExpired):
            self._child.wait(EXIT_TIMEOUT)

    def _check_alive(self) -> None:
        """Fail if the server has exited, because any user could now be listening on its port."""
        if not self._end.alive or self._child.poll() is not None:
            raise ConnectionRefusedError("it has exited")


class Users:
    """Tracks a server's open clients.

    The last client to close waits for the server to exit, because Windows can't delete open files.

    Dropping a reference is not enough to stop the server, because a traceback may have another.
    """

    def __init__(self) -> None:
        self.all_closed = False
        self._open: weakref.WeakSet[object] = weakref.WeakSet()
        self._mutex = native.original("RLock")()

    def add(self, user: object) -> None:
        with self._mutex:
            self._open.add(user)
            self.all_closed = False

    def remove(self, user: object, process: Process) -> None:
        with self._mutex:
            self._open.discard(user)
            if self._open:
                return
            self.all_closed = True
            process.abandon()
        process.await_exit()


class _Child(subprocess.Popen[bytes]):
    def __del__(self) -> None:
        """Do not warn that the server still runs: it exits when its input is closed."""


class _AuthorizedConnection(Connection):
    """A connection that adds its server's secret to each request."""

    def __init__(self, connected: socket.socket, server: _Child, secret: str) -> None:
        super().__init__(connected)
        self._server = server
        self._header = f"\r\nAuthorization: Bearer {secret}\r\n".encode()

    def is_open(self) -> bool:
        """Also check the process, because the socket may report the server's exit a moment too late."""
        return self._server.poll() is None and super().is_open()

    def _send(self, request: bytes, timeout: float) -> None:
        self._socket.settimeout(timeout)
        self._socket.sendall(request.replace(b"\r\n", self._header, 1))


def _read_pipe(pipe: int, size: int, deadline: float) -> bytes:
    """Read by polling, because a blocking pipe read has no timeout, and Ctrl-C does not interrupt it."""
    # Sleep on a native lock. A green sleep would switch greenlets while the caller holds a mutex.
    pause = native.original("allocate_lock")()
    try:
        while not _winapi.PeekNamedPipe(msvcrt.get_osfhandle(pipe))[0]:
            if time.monotonic() > deadline:
                raise TimeoutError("timed out")
            pause.acquire(timeout=0.005)
    except BrokenPipeError:
        return b""
    return os.read(pipe, size)
