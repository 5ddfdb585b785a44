"""Tells the exceptions of signal handlers from the errors that this package handles.

A handler runs between any two steps of the main thread. One for SIGALRM often raises TimeoutError, which is
an OSError, so it looks like a failed request. If that request were retried, the time limit would be lost.
"""

import signal
import traceback
from types import TracebackType


def is_from_handler(error: BaseException) -> bool:
    """Report whether error has passed through a function that is installed as a signal handler."""
    handlers = [signal.getsignal(number) for number in signal.valid_signals()]
    codes = [getattr(handler, "__code__", None) for handler in handlers]
    return any(frame.f_code in codes for frame, _ in traceback.walk_tb(error.__traceback__))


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
