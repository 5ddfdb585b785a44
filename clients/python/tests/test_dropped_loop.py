"""A task whose event loop was dropped while it held a lock. pawl must be in PATH."""

import asyncio
import gc
import unittest

from stage import blocking, eventually

from pawlock import MemoryClient


async def hold_until_collected(acquire, inside):
    lease = await acquire()
    try:
        inside.set_result(None)
        await asyncio.sleep(3600)
    finally:
        lease.release()


def drop_a_loop(acquire):
    loop = asyncio.new_event_loop()
    loop.set_exception_handler(lambda *_: None)  # asyncio reports the pending task.
    inside = loop.create_future()
    task = loop.create_task(hold_until_collected(acquire, inside))
    loop.run_until_complete(asyncio.wait([inside, task], return_when=asyncio.FIRST_COMPLETED))
    assert not task.done()


class DroppedLoop(unittest.TestCase):
    def test_the_garbage_collector_frees_the_key(self):
        client = MemoryClient()
        self.addCleanup(client.close)
        lock = client.mutex("k", ttl=3600)

        async def block_the_loop():
            return blocking(lock.acquire)

        for acquire in block_the_loop, lock.acquire_async, client.multi(lock).acquire_async:
            with self.assertWarns(ResourceWarning):
                drop_a_loop(acquire)
                eventually(lambda: gc.collect() >= 0 and not lock.locked())
