"""A link is one connection that carries concurrent requests to this process's private pawl server.

cmd/pawl/internal/multiplex describes the protocol. Callers write their requests to the socket. One reader
thread receives all responses, so a blocked event loop can't delay them.

No code here waits indefinitely for a mutex. A signal handler or a finalizer may send a request in the very
thread that holds the mutex, and would deadlock.
"""

import json
import math
import os
import select
import socket
import sys
import threading
import weakref
from collections import deque
from collections.abc import Callable

from .._runtime import clock, signals, workers
from .._runtime.loops import running_loop
from .connection import IDLE_FOR, Connection

PROTOCOL = "pawl-multiplex/1"
UPGRADE = f"GET /multiplex HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: {PROTOCOL}\r\n\r\n"
FLUSH_EVERY = 0.02  # how often the reader sends queued requests, in case their event loop is blocked
EXPIRE_EVERY = 0.1
WAIT_FOR_WRITER = 0.1
READ_SIZE = 1 << 16
NO_SIGPIPE = getattr(socket, "MSG_NOSIGNAL", 0)

# A response is the status and the body. It is an OSError if the request's outcome is unknown, and None if the
# server certainly did not execute the request.
Response = tuple[int, bytes] | OSError | None
OnResponse = Callable[[Response], None]

_links: "weakref.WeakSet[Link]" = weakref.WeakSet()


def _close_inherited_links() -> None:
    """Close the parent's sockets in a forked child.

    Otherwise the child would keep the connections open after the parent dies, and the server would still
    grant locks to the dead parent's waiting requests.
    """
    for link in _links:
        link.close()


if sys.platform != "win32":
    os.register_at_fork(after_in_child=_close_inherited_links)


class Exchange:
    """One request. header names an HTTP header to send with the value "true", or is empty for none."""

    __slots__ = ("deadline", "id", "line", "timeout")

    def __init__(self, op: str, header: str, body: dict[str, object], timeout: float) -> None:
        self.line = f"/v1/{op} {header or '-'} {json.dumps(body)}".encode()
        self.timeout = timeout
        self.deadline = clock.now() + timeout
        self.id = 0  # 0 means that the request has not been written to the socket


class Link:
    """One process's connection to its server. The reader thread runs only while requests are in flight."""

    def __init__(self, connected: socket.socket) -> None:
        self._socket = connected
        self._pid = os.getpid()
        # The socket is closed only when this object is collected, or in a forked child. In both cases no
        # other thread can be using it.
        self.close = weakref.finalize(self, Connection(connected).close)
        self.close.atexit = False  # type: ignore[misc]  # An exit handler may still release a lock.
        _links.add(self)
        # Don't wait for the response to the HTTP upgrade before sending requests. If the server is stalled, a
        # release request then still reaches the socket buffer, and the server executes it when it resumes,
        # even if the caller has timed out.
        connected.send(UPGRADE.encode(), NO_SIGPIPE)
        self._broken = False

        # The requests in flight, with their callbacks. Only the thread that pops an entry calls the callback,
        # so each callback runs once.
        self._open: dict[Exchange, OnResponse] = {}
        self._by_id: dict[int, Exchange] = {}
        self._queue: deque[Exchange | bytes] = deque()  # requests and cancellations
        self._flushing_loop = 0  # the id of the event loop that is about to write the queue

        self._reading = threading.Lock()  # held by the reader thread; guards the fields below
        self._upgraded = False
        self._unread = b""
        self._idle_since = math.inf

        self._writing = threading.Lock()  # guards the fields below
        self._unsent = b""
        self._last_id = 0

    def is_usable(self) -> bool:
        """Report whether new requests may use this link.

        A link is not reused after IDLE_FOR idle seconds, like a pooled connection. An open connection keeps
        working if the server's socket file is deleted, so the client notices that only when it reconnects.
        """
        if self._broken or os.getpid() != self._pid:
            return False
        return self._reading.locked() or clock.now() < self._idle_since + IDLE_FOR

    def send(self, exchange: Exchange, on_response: OnResponse, more_follow: bool = False) -> None:
        """Send exchange. on_response is called exactly once, from any thread, and must not block.

        With more_follow, it is written together with the next request, or else after FLUSH_EVERY.
        """
        try:
            self._open[exchange] = on_response
            if not self._broken and self._reading.acquire(blocking=False):
                self._start_reader()
            if self._broken:
                self._settle(exchange, None)
            else:
                self._queue.append(exchange)
                if not more_follow:
                    self._flush_soon()
        except BaseException:  # A signal handler has raised, possibly before the reader was started.
            self._break(OSError("a request was interrupted"))
            raise

    def cancel(self, exchange: Exchange) -> None:
        """Stop waiting for the response to exchange.

        It does nothing in a forked child, where the callback would withdraw the parent's lock.
        """
        if os.getpid() == self._pid and (on_response := self._abandon(exchange)):
            on_response(OSError("aborted") if exchange.id else None)

    def _abandon(self, exchange: Exchange) -> OnResponse | None:
        on_response = self._open.pop(exchange, None)
        if on_response and exchange.id:
            self._queue.append(b"%d\n" % exchange.id)
            self._flush()
        return on_response

    def _settle(self, exchange: Exchange, response: Response) -> None:
        if on_response := self._open.pop(exchange, None):
            on_response(response if exchange.id else None)

    def _break(self, error: OSError) -> None:
        """Fail all requests in flight, after waiting briefly for a write in progress.

        If that write fails, its requests are reported as not sent, instead of as having an unknown outcome.
        The difference matters for a release whose retry finds the lock gone. After an unknown outcome, the
        client assumes that its first request released the lock, and so would miss that the lock was lost.
        """
        self._broken = True
        self._writing.acquire(timeout=WAIT_FOR_WRITER)
        with signals.Suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)
        for exchange in self._open.copy():
            self._settle(exchange, error)

    def _return_requests_after(self, last_id: int) -> None:
        """Report the requests after last_id as not sent. The server may still respond to earlier ones."""
        self._broken = True
        for exchange in self._open.copy():
            if not 0 < exchange.id <= last_id:
                self._settle(exchange, None)

    def _flush_soon(self) -> None:
        """Write the queued requests now, or after this event loop iteration to batch them in one write."""
        loop = running_loop()
        if loop is None or len(self._open) == 1:
            self._flush()
        elif self._flushing_loop != id(loop):
            self._flushing_loop = id(loop)
            loop.call_soon(self._flush)

    def _flush(self) -> None:
        self._flushing_loop = 0
        if os.getpid() != self._pid:
            return
        try:
            # If another thread holds _writing, return without waiting. That thread checks the queue again
            # after it releases _writing, so it will send what this thread has queued.
            while self._has_output() and self._writing.acquire(blocking=False):
                self._write()
                self._writing.release()
                if self._unsent:  # The socket buffer is full. The reader thread retries.
                    return
        except BaseException:  # A signal handler has raised, so it is unknown how much was written.
            self._break(OSError("a write was interrupted"))
            raise

    def _has_output(self) -> bool:
        return bool(self._queue or self._unsent) and not self._broken

    def _write(self) -> None:
        lines = [self._unsent]
        earlier_id = self._last_id
        now = clock.now()
        while self._queue:
            entry = self._queue.popleft()
            lines.append(entry if isinstance(entry, bytes) else self._number(entry, now))
        data = b"".join(lines)
        try:
            self._unsent = data[self._socket.send(data, NO_SIGPIPE) :]
        except BlockingIOError:
            self._unsent = data
        except OSError as error:
            if signals.is_from_handler(error):  # The data may have been sent.
                raise
            self._return_requests_after(earlier_id)

    def _number(self, exchange: Exchange, now: float) -> bytes:
        """Give exchange its id, and return the bytes to send, which are empty if it was cancelled.

        Another thread may cancel the request concurrently. This method sets the id and then checks _open,
        while _abandon removes the request from _open and then checks the id. At least one of them sees the
        other's change: either this method skips the request, or _abandon sends a cancellation after it.
        """
        self._last_id += 1
        exchange.id, exchange.deadline = self._last_id, now + exchange.timeout
        if exchange not in self._open:
            return b""
        self._by_id[exchange.id] = exchange
        return b"%d %b\n" % (exchange.id, exchange.line)

    def _start_reader(self) -> None:
        try:
            workers.start(self._read)
        except RuntimeError as error:  # No thread could be started.
            self._break(OSError(str(error)))

    def _read(self) -> None:
        if sys.platform == "win32":  # Tells type checkers that select.poll is never called on Windows.
            raise NotImplementedError
        next_flush = next_expiry = 0.0
        try:
            readable = select.poll()
            readable.register(self._socket, select.POLLIN)
            while True:
                # Read the clock before the socket. If this process is paused, the responses that arrived
                # meanwhile are then handled before their requests can time out.
                now = clock.now()
                received = self._receive() if readable.poll(FLUSH_EVERY * 1000) else 0
                if not received and self._stop_if_idle():
                    return
                if not received or now >= next_flush:
                    next_flush = now + FLUSH_EVERY
                    self._flush()
                if now >= next_expiry and received < READ_SIZE:
                    next_expiry = now + EXPIRE_EVERY
                    self._expire(now)
        except Exception as error:  # noqa: BLE001 - all requests in flight fail with it
            self._break(OSError(str(error)))

    def _stop_if_idle(self) -> bool:
        """Report whether the reader should exit because no request is in flight.

        A concurrent send may add a request, find _reading still held, and start no reader. This therefore
        checks _open again after releasing _reading.
        """
        if self._open or self._has_output():
            return False
        self._idle_since = clock.now()
        self._reading.release()
        return not (self._open and self._reading.acquire(blocking=False))

    def _expire(self, now: float) -> None:
        for exchange in self._open.copy():
            if exchange.deadline <= now and (on_response := self._abandon(exchange)):
                on_response(TimeoutError("timed out"))

    def _receive(self) -> int:
        if not (data := self._socket.recv(READ_SIZE)):
            raise ConnectionError("the server has closed the connection")
        *lines, self._unread = (self._unread + data).split(b"\n")
        for line in lines:
            if self._upgraded:
                self._read_response(line)
            else:
                self._read_upgrade(line)
        return len(data)

    def _read_upgrade(self, line: bytes) -> None:
        if line.startswith(b"HTTP/") and not line.startswith(b"HTTP/1.1 101 "):
            self._return_requests_after(0)
            raise ConnectionError("the server has refused the connection")
        self._upgraded = line == b"\r"

    def _read_response(self, line: bytes) -> None:
        number, status, body = line.split(b" ", 2)
        if number == b"0":
            self._return_requests_after(json.loads(body)["last"])
        else:
            self._settle(self._by_id.pop(int(number)), (int(status), body))
