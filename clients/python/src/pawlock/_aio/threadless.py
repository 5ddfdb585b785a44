"""Runs an acquire or a release for an asyncio task, normally without a worker thread.

An operation is a generator that yields each request, and receives its outcome. The requests are sent on the
link, this process's multiplexed connection to its server.

The generator returns a Finish, whose function completes the operation with the code of the blocking API, so
retries and withdrawals are implemented only once. That function runs in a worker thread if it may block.
Otherwise it is called directly, usually by the thread that reads the link's responses.
"""

from collections.abc import Callable, Generator
from dataclasses import dataclass
from functools import partial
from typing import Any, Generic, NoReturn, TypeVar

from .._errors import PawlError, UnavailableError
from .._requests.server import Server
from .._requests.turns import Abort, Turn
from .._runtime import clock
from .._transport.link import Exchange, Link, Response
from .calls import Call

T = TypeVar("T")

Outcome = dict[str, Any] | PawlError | None  # what Server.send returns or raises, or None if nothing was sent


@dataclass(slots=True)
class Request:
    """The arguments of Server.send.

    turn is a slot in the limit on concurrent requests. If no slot is free, the request is not sent.
    """

    op: str
    key: str
    body: dict[str, object]
    timeout: float
    header: str
    turn: Turn
    abort: Abort | None = None


@dataclass(slots=True)
class Finish(Generic[T]):
    """The function that finishes an operation.

    A function that may block needs a worker thread. If none can be started, the function runs in the current
    thread, usually the one that reads all responses. Waiting for a lock there would stall every other
    request. An acquire therefore sets give_up, which runs instead of function in that case, and fails the
    acquire.
    """

    function: Callable[[], T]
    may_block: bool
    give_up: Callable[[RuntimeError], NoReturn] | None = None


# A Steps generator must not clean up in `finally` or `with`. A forked child inherits the suspended generator,
# and closing it there would run the clean-up for an operation that belongs to the parent.
Steps = Generator[Request, Outcome, Finish[T]]


@dataclass(slots=True)
class Operation(Generic[T]):
    server: Server
    steps: Steps[T]


def start(call: Call[T], operation: Operation[T] | None) -> None:
    """Run operation on the server's link, and give its result to call.

    Without an operation or a link, run call in a thread. Raise RuntimeError if none can be started.
    """
    if operation and (link := operation.server.link()):
        _Runner(operation, link, call).advance(None)
    else:
        call.start()


class _Runner(Generic[T]):
    """Sends the requests of one operation.

    It needs no mutex, because only one thread uses it at a time: first the caller's, and then whichever
    thread completed its latest request.
    """

    __slots__ = ("_call", "_link", "_request", "_sent", "_server", "_steps")

    def __init__(self, operation: Operation[T], link: Link, call: Call[T]) -> None:
        self._server = operation.server
        self._steps = operation.steps
        self._link = link
        self._call = call

    def advance(self, outcome: Outcome) -> None:
        try:
            self._request = request = self._steps.send(outcome)
            exchange = Exchange(request.op, request.header, request.body, request.timeout)
        except StopIteration as stop:
            finish = stop.value
        except Exception as error:  # noqa: BLE001 - it is raised in the awaiting task
            return self._call.finish(error)
        else:
            return self._send(request, exchange)
        self._finish(finish)

    def _send(self, request: Request, exchange: Exchange) -> None:
        link = self._link
        abort = request.abort
        self._sent = clock.now()
        if abort:
            abort.on_set(partial(link.cancel, exchange))
        try:
            if (abort and abort.is_set()) or not request.turn.wait(0):
                return self._on_response(None)
            link.send(exchange, self._on_response)
        except BaseException:  # A signal handler has raised.
            request.turn.leave()
            raise
        # An abort just before link.send found no request to cancel, so check again.
        if abort and abort.is_set():
            link.cancel(exchange)

    def _on_response(self, response: Response) -> None:
        request = self._request
        if request.abort:
            request.abort.on_set(None)

        outcome = None
        if response is not None:
            outcome = self._server.outcome_of(request.op, request.key, self._sent, response)
        request.turn.leave(outcome if isinstance(outcome, UnavailableError) else None)
        self.advance(outcome)

    def _finish(self, finish: Finish[T]) -> None:
        call = self._call
        call.replace(finish.function)
        if not finish.may_block:
            return call.run()
        try:
            call.start()
        except RuntimeError as error:  # No thread could be started.
            if finish.give_up:
                call.replace(partial(finish.give_up, error))
            call.run()
