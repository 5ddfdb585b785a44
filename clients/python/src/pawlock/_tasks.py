"""Leases in asyncio. Threads send the requests, so a blocked event loop keeps its locks."""

import asyncio
import threading
from collections.abc import AsyncIterator, Callable
from concurrent.futures import Future
from contextlib import asynccontextmanager, suppress
from typing import TypeVar

from ._claim import AbortedError, Claim
from ._errors import LockLostError, PawlError
from ._lease import Lease

T = TypeVar("T")


@asynccontextmanager
async def hold(claim: Claim, wait: float) -> AsyncIterator[Lease]:
    """Hold a lock. A loss cancels the task, and becomes a LockLostError at the end of the block."""
    task = asyncio.current_task()
    if task is None:
        raise RuntimeError("async with needs a task of asyncio")
    lease = await _acquire(claim, wait)
    earlier, inside, cancelled = task.cancelling(), True, False

    def cancel() -> None:
        nonlocal cancelled
        cancelled = inside and task.cancel()

    def on_loss() -> None:
        with suppress(RuntimeError):  # the loop is closed
            task.get_loop().call_soon_threadsafe(cancel)

    lease._watch(on_loss)
    interrupt: BaseException | None = None
    try:
        if lease.lost.is_set():  # The loop was blocked since the grant.
            lease.allow_retry()
            lease.check()
        yield lease
    except BaseException as error:
        interrupt = None if isinstance(error, Exception) else error
        raise
    finally:
        inside = False
        if cancelled and task.uncancel() <= earlier and isinstance(interrupt, asyncio.CancelledError):
            interrupt = None  # Nobody else has cancelled the task.
        await _clean_up(lambda: _release(lease))
        if interrupt is None and lease.lost.is_set():
            lease.check()


async def _acquire(claim: Claim, wait: float) -> Lease:
    granted = _in_thread(lambda: claim.acquire(wait))

    def give_back() -> None:
        with suppress(AbortedError, PawlError):
            lease = granted.result()
            lease.allow_retry()
            lease.release()

    try:
        return await asyncio.wrap_future(granted)
    except asyncio.CancelledError:
        claim.abort.set()
        await _clean_up(give_back)
        raise


def _release(lease: Lease) -> None:
    with suppress(LockLostError):
        lease.release()


async def _clean_up(call: Callable[[], None]) -> None:
    """Wait for call, but only a second if the task is cancelled. Its thread goes on."""
    task = asyncio.current_task()
    try:
        done = asyncio.wrap_future(_in_thread(call))
    except RuntimeError:  # There is no thread left. Blocking the loop is better than renewing for ever.
        call()
    else:
        await asyncio.wait([done], timeout=1 if task and task.cancelling() else None)


def _in_thread(call: Callable[[], T]) -> Future[T]:
    """Run call in a new thread. In a pool, the waiters would fill it and keep the holder from releasing."""
    future: Future[T] = Future()
    future.set_running_or_notify_cancel()

    def run() -> None:
        try:
            future.set_result(call())
        except Exception as error:  # noqa: BLE001 - the future raises it
            future.set_exception(error)

    threading.Thread(target=run, name="pawl request", daemon=True).start()
    return future
