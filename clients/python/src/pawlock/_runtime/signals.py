"""Distinguishes exceptions raised by signal handlers from the errors that this package handles.

A handler can run at any point in the main thread. A SIGALRM handler often raises TimeoutError, which is an
OSError and so looks like a failed request. Retrying that request would defeat the caller's time limit.

The handler must be a plain function that stays installed. If it is a functools.partial, or uninstalls
itself, the client mistakes its exception for a network error, and retries.

Python runs a handler when a function begins, when a call into C returns, and at the end of a loop. From a
grant to the end of __enter__, and throughout a release, an except clause therefore undoes or finishes the
work. No clause can catch an exception at the very start of __exit__ or release: see _callers/exits.py.

If a handler's exception interrupts a release, the client first sends that release once more. On a
frozen store, that delays the exception by about a second.
"""

import inspect
import itertools
import signal
import traceback
from types import FrameType, TracebackType


def is_from_handler(error: BaseException) -> bool:
    """Report whether error has passed through a function that is installed as a signal handler."""
    handlers = [signal.getsignal(number) for number in signal.valid_signals()]
    codes = [getattr(handler, "__code__", None) for handler in handlers]
    return any(frame.f_code in codes for frame, _ in traceback.walk_tb(error.__traceback__))


def is_from_signal(error: BaseException) -> bool:
    """A stricter is_from_handler for user code, which may call a handler or share a decorator with one."""
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    was_interrupted = any(_has_argument(callee, caller) for caller, callee in itertools.pairwise(frames))
    return was_interrupted and is_from_handler(error)


def _has_argument(frame: FrameType, interrupted: FrameType) -> bool:
    """Report whether frame got `interrupted` as an argument, which is how Python calls a signal handler."""
    names, rest_name, _, variables = inspect.getargvalues(frame)
    arguments = [variables.get(name) for name in names]
    rest = variables.get(rest_name or "")
    if isinstance(rest, tuple):
        arguments.extend(rest)
    return any(argument is interrupted for argument in arguments)


class Suppress:
    """Like contextlib.suppress, but never suppresses an exception from a signal handler."""

    def __init__(self, *kinds: type[Exception]) -> None:
        self._kinds = kinds

    def __enter__(self) -> None:
        pass

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> bool:
        return isinstance(error, self._kinds) and not is_from_handler(error)
