"""Detects a with statement that has ended without running __exit__.

A time limit's exception, or a signal handler's, waits while a thread runs C code. If that code was the last
of a block, Python raises the exception on entering __exit__, where no try statement can catch it. However
a with statement ends, though, Python drops the __exit__ that it has looked up. Each statement therefore gets
its own, and a weak reference to it reports the end.
"""

import threading
import weakref
from collections.abc import Callable
from functools import partial
from types import FrameType
from typing import Any, TypeVar, cast

from . import nesting

F = TypeVar("F", bound=Callable[..., Any])

_last_lookup = threading.local()


class Watch(weakref.ref[object]):
    """A weak reference to a statement's __exit__.

    Give it a callback that is written in C. One in Python could swallow the exception of a signal handler.
    """

    __slots__ = ("recover",)
    recover: Callable[[], None]  # does what __exit__ should have done


def watched(exit_method: F) -> F:
    """Decorate __exit__, so that __enter__ can call exit_of."""
    return cast(F, _OwnExit(exit_method))


class _OwnExit:
    def __init__(self, method: Callable[..., Any]) -> None:
        self._method = method

    def __get__(self, manager: object, kind: object = None) -> Callable[..., Any]:
        if manager is None:
            return self._method

        # A partial has no frame, through which a traceback would keep it.
        own = partial(self._method, manager)
        _last_lookup.exit = id(manager), id(nesting.caller()), weakref.ref(own)
        return own


def exit_of(manager: object, caller: FrameType) -> object | None:
    """Return the __exit__ of the with statement in caller, or None if caller calls __enter__ itself."""
    manager_id, frame_id, own = _last_lookup.__dict__.pop("exit", (None, None, None))
    if manager_id != id(manager) or frame_id != id(caller):
        return None
    return own() if nesting.is_at_with_statement(caller) else None
