"""A block that is not one task from its start to its end."""

import asyncio
import gc
import math
from contextlib import AsyncExitStack, asynccontextmanager

from stage import HUNG, Stage, eventually

from pawlock import LockLostError


class Generators(Stage):
    async def stream(self, lock):
        """It has one row ready. The next one takes for ever."""
        async with lock as self.lease:
            yield 1
            await asyncio.sleep(HUNG)
            self.now = math.inf
            yield 2

    @asynccontextmanager
    async def wrapped(self):
        async with self.client.mutex("k") as lease:
            yield lease

    async def lose(self):
        self.now += 30
        self.assertTrue(self.lease.lost.is_set())
        await asyncio.sleep(0.05)  # A cancellation of this task would arrive here.

    async def test_a_loss_stops_the_task_that_reads_the_next_row(self):
        locks = [lambda: self.client.mutex("k"), self.wrapped, lambda: self.client.mutex("k").acquire()]
        readers = [anext, lambda rows: anext(rows, None), lambda rows: anext(self.relay(rows))]
        for lock, read in zip(locks, readers, strict=True):
            rows = self.stream(lock())
            await asyncio.create_task(self.read(anext(rows)))
            reader = asyncio.create_task(asyncio.wait_for(read(rows), 2 * HUNG))
            await asyncio.sleep(0.01)
            await self.lose()
            with self.assertRaises(LockLostError):
                await reader
            self.assertLess(self.now, math.inf)

    async def read(self, row):
        return await row

    async def relay(self, rows):
        async for row in rows:
            yield row

    async def test_a_busy_reader_is_not_cancelled_and_gets_the_loss_with_the_next_row(self):
        with self.assertRaises(LockLostError):
            async for _ in self.stream(self.client.mutex("rows")):
                await self.lose()
                eventually(lambda: any("'rows' is lost" in text for text in self.warnings))
        self.assertEqual((self.now, len(self.sent["release"])), (30, 1))
        await asyncio.sleep(0.01)

    async def test_a_generator_that_never_waits_raises_at_its_end(self):
        async def rows():
            async with self.client.mutex("k") as self.lease:
                yield 1

        with self.assertRaises(LockLostError):
            async for _ in rows():
                await self.lose()

    async def test_a_context_manager_that_is_a_generator_passes_the_loss_to_its_block(self):
        with self.assertRaises(LockLostError):
            async with AsyncExitStack() as stack:
                await stack.enter_async_context(self.wrapped())
                self.now = 30
                await asyncio.sleep(HUNG)
                self.now = math.inf
        self.assertEqual(self.now, 30)

    async def test_a_generator_that_nobody_has_is_released(self):
        rows = self.stream(self.client.mutex("k"))
        await anext(rows)
        del rows
        gc.collect()
        await asyncio.to_thread(eventually, lambda: self.sent["release"])

    async def test_the_longest_hold_ends_a_generator_that_nobody_reads(self):
        rows = self.stream(self.client.mutex("unread", max_hold=5))
        await anext(rows)
        self.now = 5
        await asyncio.to_thread(eventually, lambda: any("'unread' is lost" in text for text in self.warnings))
        await rows.aclose()
