"""Tells the exceptions of signal handlers from the errors that this package handles.

A handler runs between any two steps of the main thread. One for SIGALRM often raises TimeoutError, which is
an OSError, so it looks like a failed request. If that request were retried, the time limit would be lost.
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
    """Like is_from_handler, for user code, which may itself call a handler, or share a decorator with one."""
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    was_interrupted = any(_has_argument(callee, caller) for caller, callee in itertools.pairwise(frames))
    return was_interrupted and is_from_handler(error)


def _has_argument(frame: FrameType, interrupted: FrameType) -> bool:
    """Python passes a signal handler the frame that it has interrupted."""
    names, rest_name, _, variables = inspect.getargvalues(frame)
    arguments = [variables.get(name) for name in names]
    rest = variables.get(rest_name or "")
    if isinstance(rest, tuple):
        arguments.extend(rest)
    return any(argument is interrupted for argument in arguments)


class Suppress:
    """Like contextlib.suppress, but a signal handler's exception passes."""

    def __init__(self, *kinds: type[Exception]) -> None:
        self._kinds = kinds

    def __enter__(self) -> None:
        pass

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> bool:
        return isinstance(error, self._kinds) and not is_from_handler(error)
