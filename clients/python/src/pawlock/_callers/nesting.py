"""Finds the `with` blocks that enclose a caller, which must not wait for their locks, and may use them.

Running in the same thread does not prove that: a pool may enter a block in one thread, give that thread other
work, and exit the block in another. The function with the `with` statement must also be on the stack.
"""

import asyncio
import dis
import inspect
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from types import FrameType
from typing import Any, Protocol

from .._errors import DeadlockError, LockHeldError
from .._rules.size import Size
from .._runtime.loops import running_loop
from .._values import Holder

ENTERS = ("__enter__", "__aenter__", "enter_context", "enter_async_context")
COMPREHENSIONS = ("<listcomp>", "<dictcomp>", "<setcomp>", "<genexpr>")
GENERATOR = inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR
ADVICE = "Remove the inner lock. If its code needs the lease, pass it as an argument"


class _Lease(Protocol):
    key: str

    @property
    def lost(self) -> threading.Event: ...


@dataclass(eq=False)
class _Block:
    frame_id: int
    # Holding the frame stops another from reusing frame_id. It is None for a generator, because the reference
    # would keep the garbage collector from closing an abandoned one.
    frame: FrameType | None
    store: object
    lease: _Lease
    size: Size
    holder: Callable[[], Holder | None]  # returns None after a loss or a release


_open: dict[tuple[str, object], list[_Block]] = {}  # by key and owner


def owner() -> object:
    """Return the current task, or else the thread."""
    loop = running_loop()
    return (asyncio.current_task(loop) if loop else None) or threading.get_ident()


def caller() -> FrameType:
    """Return the frame that has called the current function, or the function's own if there is none.

    There is none if the function is the first of a greenlet or a thread, or an atexit callback.
    """
    own = sys._getframe(1)
    return own.f_back or own


def note(
    store: object, lease: _Lease, size: Size, holder: Callable[[], Holder | None], caller: FrameType
) -> Callable[[], None]:
    """Record the block that the frame `caller` is entering, and return a function that forgets it."""
    frame = caller
    while frame.f_back and (
        frame.f_code.co_name in ENTERS
        or (frame.f_code.co_flags & GENERATOR and frame.f_back.f_code.co_name in ENTERS)
    ):
        frame = frame.f_back  # A context manager enters the block for its own caller.
    if not _begins_a_block(frame):
        return lambda: None
    while frame.f_back and frame.f_code.co_name in COMPREHENSIONS:
        frame = frame.f_back  # It fills the ExitStack of the function that contains it.

    name = (lease.key, owner())
    kept_frame = None if frame.f_code.co_flags & GENERATOR else frame
    block = _Block(id(frame), kept_frame, store, lease, size, holder)
    blocks = _open.setdefault(name, [])
    blocks.append(block)

    def forget() -> None:
        block.holder = lambda: None
        if block in blocks:  # After a signal, this may be the second call.
            blocks.remove(block)
        if not blocks and _open.get(name) is blocks:
            _open.pop(name, None)

    return forget


def _begins_a_block(frame: FrameType) -> bool:
    code = frame.f_code
    if code.co_flags & (inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR):
        return True
    if "enter_context" in code.co_names:  # It uses an ExitStack.
        return True
    return is_at_with_statement(frame)


def is_at_with_statement(frame: FrameType) -> bool:
    """Report whether a with statement in frame is calling __enter__."""
    code = frame.f_code.co_code
    if dis.opname[code[frame.f_lasti]] in ("SETUP_WITH", "BEFORE_WITH"):  # Python 3.10 to 3.13
        return True
    return dis.opname[code[frame.f_lasti - 2]] == "LOAD_SPECIAL"  # Python 3.14


def enclosing_lease(key: str) -> Any:
    """Return the lease of the innermost block on key, or None. That lease may be lost."""
    for block in reversed(_enclosing_blocks(key)):
        # A block that has neither has ended without __exit__, and its release is due.
        if block.holder() or block.lease.lost.is_set():
            return block.lease
    return None


def refuse_deadlock(store: object, key: str, size: Size) -> Holder | None:
    """Raise DeadlockError if the enclosing blocks leave no room for a lock of that size.

    If enclosing blocks hold key but leave room, return the outermost block's holder.
    """
    around = [block for block in _enclosing_blocks(key) if block.store == store and block.holder()]
    if not around:
        return None

    holder = around[0].holder()
    if size.fits_beside(sum(block.size.units for block in around)):
        return holder

    who = f" as {holder.label}" if holder and holder.label else ""
    error = DeadlockError(
        f"acquire {key!r}: an enclosing block holds the lock{who}, so this call would wait for itself. "
        f"{ADVICE}",
        key=key,
    )
    error.holder = holder
    raise error


def _enclosing_blocks(key: str) -> list[_Block]:
    """Return the blocks on key that are on the caller's stack, in any store, outermost first."""
    if not _open:
        return []

    us = owner()
    thread = threading.get_ident()
    blocks = _open.get((key, us), []).copy()
    outside_the_loop = [] if us == thread else _open.get((key, thread), []).copy()
    if not blocks and not outside_the_loop:
        return []

    callers = set()
    frame = inspect.currentframe()
    while frame:
        callers.add(id(frame))
        # A block around asyncio.run waits for the main task. Any other task may outlast the block.
        if frame.f_code.co_name == "run_until_complete" and frame.f_locals.get("future") is us:
            blocks = outside_the_loop + blocks
            outside_the_loop = []
        frame = frame.f_back
    return [block for block in blocks if block.frame_id in callers]


@contextmanager
def refusing_to_wait(key: str, enclosing: Holder) -> Iterator[None]:
    """Explain the failed try of a nested read lock.

    Only a writer in the queue keeps out a reader, and that writer waits for the enclosing block. It is no
    DeadlockError, because a retry of the enclosing block succeeds once the writer has had its turn.
    """
    try:
        yield
    except LockHeldError as held:
        error = LockHeldError(
            f"acquire {key!r}: a writer waits for the read lock of an enclosing block, "
            f"so this call would wait for itself. {ADVICE}",
            key=key,
        )
        error.holder = enclosing
        raise error from held
