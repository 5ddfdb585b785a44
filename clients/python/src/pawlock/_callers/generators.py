"""Supports `async with` blocks inside async generators.

Such a block belongs to no single task, because a different task may read each item. Between two items, the
reader does its own work, which the loss of the lock must not cancel.

If the generator waits in an await, the reader gets LockLostError. If it is paused at a yield, the
client logs a warning, and the reader gets the error at a later await or at the end of the block.
"""

import asyncio
import gc
import inspect
from collections.abc import Iterator
from types import AsyncGeneratorType, CoroutineType, FrameType, GeneratorType
from typing import Any


def frame_around(caller: FrameType) -> FrameType | None:
    """If caller is entering an `async with` block inside an async generator, return that generator's frame.

    Context managers that wrap the lock are skipped, including those written as generators, because the block
    belongs to the code that uses them.
    """
    frame: FrameType | None = caller
    while frame:
        if frame.f_code.co_flags & inspect.CO_ASYNC_GENERATOR:
            if not (frame.f_back and frame.f_back.f_code.co_name == "__aenter__"):
                return frame
        elif frame.f_code.co_name not in ("__aenter__", "enter_async_context"):
            break
        frame = frame.f_back
    return None


def awaited_by(task: "asyncio.Task[Any]") -> "Iterator[AsyncGeneratorType[Any, Any]]":
    """Yield the async generators in which a suspended task waits."""
    step: object = task.get_coro()
    while step is not None:
        if isinstance(step, CoroutineType):
            step = step.cr_await
        elif isinstance(step, GeneratorType):
            step = step.gi_yieldfrom
        elif isinstance(step, AsyncGeneratorType):
            yield step
            step = step.ag_await
        else:  # The result of anext() has no attribute for its generator.
            step = next(filter(_leads_on, gc.get_referents(step)), None)


def _leads_on(step: object) -> bool:
    kinds = (CoroutineType, GeneratorType, AsyncGeneratorType)
    return isinstance(step, kinds) or type(step).__name__ == "async_generator_asend"
