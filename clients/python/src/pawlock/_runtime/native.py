"""Native threads, locks and events, which gevent and eventlet don't replace with green ones.

A greenlet runs only when the others yield, so a psycopg2 query or a long computation would keep a green
thread from renewing the lock.
"""

import _thread
import importlib
import sys
import threading
import time
from collections.abc import Callable
from types import ModuleType
from typing import Any, NoReturn

from . import ctrl_c

POLL = 0.05


def green() -> bool:
    """Report whether gevent or eventlet has patched this process."""
    if "gevent.monkey" not in sys.modules and "eventlet.patcher" not in sys.modules:
        return False
    gevent = sys.modules.get("gevent.monkey")
    eventlet = sys.modules.get("eventlet.patcher")
    if gevent and (gevent.is_module_patched("threading") or gevent.is_module_patched("socket")):
        return True
    return bool(eventlet and eventlet.already_patched)


def original(name: str, module: ModuleType = _thread) -> Any:
    """Return an attribute of module as it was before any monkey patching."""
    if (eventlet := sys.modules.get("eventlet.patcher")) and eventlet.already_patched:
        return getattr(eventlet.original(module.__name__), name)
    if gevent := sys.modules.get("gevent.monkey"):
        return gevent.get_original(module.__name__, name)
    return getattr(module, name)


def start_thread(call: Callable[[], object], name: str) -> None:
    """Run call in a native daemon thread. Raise RuntimeError if none can be started."""
    if green():
        start_bare_thread(call)
    else:
        threading.Thread(target=call, name=name, daemon=True).start()


def start_bare_thread(call: Callable[[], object]) -> None:
    """Start a thread without the threading module, and wait until it runs.

    Python may crash if it exits before the thread has started.
    """
    started = original("allocate_lock")()
    started.acquire()

    def run() -> None:
        started.release()
        call()

    original("start_new_thread")(run, ())
    started.acquire(timeout=1)  # With a timeout, because no new thread runs while Python exits.


def thread_of_greenlets() -> int | None:
    """Return the native thread's id, or None if unpatched. Green sockets and events belong to one thread."""
    return original("get_ident")() if green() else None


def callers_event() -> Any:
    """Return an event that is green if sockets are, even if the threading module is not patched."""
    if (gevent := sys.modules.get("gevent.monkey")) and gevent.is_module_patched("socket"):
        return importlib.import_module("gevent.event").Event()
    if (eventlet := sys.modules.get("eventlet.patcher")) and eventlet.is_monkey_patched("socket"):
        return importlib.import_module("eventlet.green.threading").Event()
    return threading.Event()


class Event(threading.Event):
    """An event that a native thread sets. Such a thread can't wake a greenlet, so a greenlet polls.

    It keeps its own flag, because gevent replaces the base class.
    """

    def __init__(self) -> None:
        super().__init__()
        self._green = green()
        self._happened = False

    def __repr__(self) -> str:
        kind = type(self)
        state = "set" if self._happened else "unset"
        return f"<{kind.__module__}.{kind.__qualname__} at {id(self):#x}: {state}>"

    __str__ = __repr__

    def __reduce__(self) -> NoReturn:
        raise TypeError("cannot pickle an event of a pawlock lease: nothing would set the copy")

    def set(self) -> None:
        self._happened = True
        if not self._green:
            super().set()

    def clear(self) -> None:
        self._happened = False
        super().clear()

    def is_set(self) -> bool:
        return self._happened

    if hasattr(threading.Event, "ready"):  # gevent's two aliases of is_set would read gevent's flag.

        def ready(self) -> bool:
            return self.is_set()

        isSet = ready

    def wait(self, timeout: float | None = None) -> bool:
        if not self._green:
            return self.is_set() or ctrl_c.wait(super().wait, timeout) or self.is_set()
        began = time.monotonic()
        while not self.is_set():
            left = POLL if timeout is None else timeout - (time.monotonic() - began)
            if left <= 0:
                return False
            time.sleep(min(left, POLL))
        return True
