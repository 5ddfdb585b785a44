"""One connection to pawl serve.

It accepts any kind of socket, because a caller may need a green one and a renewal needs a native one. gevent
and eventlet wrap only their own sockets in TLS, so this module runs TLS over memory buffers.
"""

import io
import re
import socket
import ssl
import sys
from collections.abc import Callable
from http.client import HTTPResponse
from types import ModuleType
from typing import Any, TypeVar, cast

from .._runtime import signals

if sys.platform != "win32":
    import posix

IDLE_FOR = 2.0  # Short, so that a retry soon gets a new connection if the idle ones have died silently.
MAX_ANSWER = 1 << 20
PART = 1 << 13
FINAL_STATUS = re.compile(rb"http/1\.1 ([2-5]\d\d) ")

T = TypeVar("T")


class _ClosedError(ConnectionError):
    """The other side has closed the connection."""


def dial(sockets: ModuleType, family: int, address: object, timeout: float) -> socket.socket:
    """Return a connected socket, created by the given socket module, which may be green or native."""
    connected: socket.socket = sockets.socket(family, socket.SOCK_STREAM)
    try:
        connected.settimeout(timeout)
        connected.connect(cast(Any, address))
    except BaseException:
        connected.close()
        raise
    return connected


def dial_host(sockets: ModuleType, host: str, port: int, timeout: float) -> socket.socket:
    """Return a socket that is connected to the first address of host that answers."""
    failure = OSError(f"{host} has no address")
    found = sockets.getaddrinfo(host, port, 0, socket.SOCK_STREAM)
    if host == "localhost":  # pawl serve listens on 127.0.0.1, and Windows is slow to refuse ::1.
        found = sorted(found, key=lambda entry: entry[0] != socket.AF_INET)
    for family, _, _, _, address in found:
        try:
            connected = dial(sockets, family, address, timeout)
        except OSError as error:
            if signals.is_from_handler(error):
                raise
            failure = error
        else:
            with signals.Suppress(OSError):
                connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            return connected
    raise failure


class Connection:
    """An HTTP connection, which carries one request at a time."""

    def __init__(
        self, connected: socket.socket, context: ssl.SSLContext | None = None, host: str = ""
    ) -> None:
        self._socket = connected
        self._file = _file_of(connected)
        self._port = _port_of(connected) if self._file and self._file[1] == 0 else 0
        self._tls: ssl.SSLObject | None = None
        self._unread = b""
        if context is not None:
            self._incoming = ssl.MemoryBIO()
            self._outgoing = ssl.MemoryBIO()
            try:
                self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=host)
                self._complete(self._tls.do_handshake)
            except BaseException:
                self.close()
                raise

    def exchange(self, request: bytes, timeout: float) -> tuple[int, bytes, bool]:
        """Send request, and return the response's status and body, and whether the connection is reusable."""
        self._send(request, timeout)
        first = self._read(PART)
        if plain := _plain_answer(first):
            return *plain, True
        self._unread = first
        with HTTPResponse(cast(socket.socket, self)) as answer:
            answer.begin()
            body = answer.read(MAX_ANSWER)
            # Don't reuse the connection after a partial read: the rest would pass for the next response.
            return answer.status, body, answer.isclosed() and not answer.will_close

    def makefile(self, mode: str) -> io.BufferedReader:
        """Return the stream of one response. HTTPResponse calls this, and closes the stream."""
        return io.BufferedReader(_Reader(self._read))

    def is_open(self) -> bool:
        """Report whether an idle connection can be used: the server has sent nothing, and not closed it."""
        try:
            self._socket.settimeout(0)
            self._socket.recv(1)
        except BlockingIOError:
            return True
        except OSError as error:
            if signals.is_from_handler(error):
                raise
        return False

    def interrupt(self) -> None:
        """Abort the request that another thread has in flight."""
        with signals.Suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        if self._owns_descriptor():
            self._socket.close()
        else:  # A daemon closes all files after its fork, so the descriptor may now be another file's.
            self._socket.detach()

    def _owns_descriptor(self) -> bool:
        if _file_of(self._socket) != self._file:
            return False
        # On macOS all TCP sockets have the inode 0, so compare their ports. A reset socket may have none.
        return not self._port or _port_of(self._socket) in (self._port, 0)

    def _send(self, request: bytes, timeout: float) -> None:
        """Send request. The timeout also applies to each read of the response."""
        self._socket.settimeout(timeout)
        if tls := self._tls:
            self._complete(lambda: tls.write(request))
        else:
            self._socket.sendall(request)

    def _read(self, size: int) -> bytes:
        if self._unread:
            data, self._unread = self._unread[:size], self._unread[size:]
            return data
        if tls := self._tls:
            try:
                return self._complete(lambda: tls.read(size))
            except _ClosedError:
                return b""
        return self._socket.recv(size)

    def _complete(self, step: Callable[[], T]) -> T:
        """Carry data between TLS and the socket until step succeeds."""
        while True:
            try:
                result = step()
            except ssl.SSLWantReadError:
                self._flush()
                if not (data := self._socket.recv(1 << 15)):
                    raise _ClosedError("the server has closed the connection") from None
                self._incoming.write(data)
            else:
                self._flush()
                return result

    def _flush(self) -> None:
        if self._outgoing.pending:
            self._socket.sendall(self._outgoing.read())


def _plain_answer(data: bytes) -> tuple[int, bytes] | None:
    """Return the status and the body if data is one complete response in pawl serve's usual form.

    This is the fast path. HTTPResponse reads all other responses, but its header parser takes about as long
    as everything else that the client does for a lock.
    """
    head, complete, body = data.partition(b"\r\n\r\n")
    head = head.lower() + b"\r\n"
    status = FINAL_STATUS.match(head)
    if not (complete and status) or b"\r\ntransfer-encoding:" in head or b"\r\nconnection:" in head:
        return None
    return (int(status[1]), body) if b"\r\ncontent-length: %d\r\n" % len(body) in head else None


def _file_of(connected: socket.socket) -> tuple[int, int] | None:
    if sys.platform != "win32":  # On Windows, a socket's number may equal an unrelated file descriptor.
        with signals.Suppress(OSError):  # The socket may be closed.
            stat = posix.fstat(connected.fileno())  # pyfakefs replaces os.fstat.
            return stat.st_dev, stat.st_ino
    return None


def _port_of(connected: socket.socket) -> int:
    """Return the local port, or 0 if there is none."""
    with signals.Suppress(OSError):
        if isinstance(address := connected.getsockname(), tuple):
            return int(address[1])
    return 0


class _Reader(io.RawIOBase):
    def __init__(self, read: Callable[[int], bytes]) -> None:
        self._read = read

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        data = self._read(min(len(buffer), PART))
        buffer[: len(data)] = data
        return len(data)
