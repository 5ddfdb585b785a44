"""current_lease(key) tells a function whether its caller has the lock. The program pawl must be in PATH."""

import asyncio
import contextlib
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from stage import eventually
from test_exits import TimeLimit, raise_on_next_call

from pawlock import LockLostError, MemoryClient, PawlError, current_lease


def found(key="k"):
    try:
        return current_lease(key)
    except PawlError:
        return None


class CurrentLease(unittest.IsolatedAsyncioTestCase):
    def setUp(self):
        self.client = MemoryClient(ttl=3600)
        self.addCleanup(self.client.close)
        self.lock = self.client.mutex("k")
        self.multi = self.client.multi(self.client.mutex("a"), self.lock)

    def test_it_finds_the_lease_of_a_block_until_its_end(self):
        @contextlib.contextmanager
        def wrapped():
            with self.lock as lease:
                yield lease

        for manager in lambda: self.lock, self.lock.acquire, wrapped:
            with manager() as lease:
                self.assertEqual((found(), found("other")), (lease, None))
            self.assertIsNone(found())
        with contextlib.ExitStack() as stack:
            leases = stack.enter_context(self.multi)
            self.assertEqual([found("a"), found("k")], list(leases))

    def test_it_finds_a_lease_that_a_comprehension_has_put_on_an_exit_stack(self):
        with contextlib.ExitStack() as stack:
            leases = [stack.enter_context(lock) for lock in [self.lock]]
            self.assertEqual([found()], leases)
        with contextlib.ExitStack() as stack:
            leases = tuple(stack.enter_context(lock) for lock in [self.lock])
            self.assertEqual((found(),), leases)
        self.assertIsNone(found())

    async def test_an_async_block_counts_only_for_its_own_task(self):
        async def look():
            return found()

        async with self.lock as lease:
            self.assertIs(await look(), lease)
            self.assertIsNone(await asyncio.create_task(look()))
            self.assertIsNone(await asyncio.to_thread(found))
        async with self.multi as leases:
            self.assertIs(await look(), leases["k"])

    def test_another_thread_has_no_lease(self):
        with self.lock, ThreadPoolExecutor() as pool:
            self.assertIsNone(pool.submit(found).result())

    def test_a_lease_outside_a_block_does_not_count(self):
        self.lock.acquire()
        self.assertIsNone(found())

    def test_the_reader_of_a_generator_has_no_lease(self):
        def items():
            with self.lock as lease:
                yield found() is lease

        with contextlib.closing(items()) as paused:
            self.assertTrue(next(paused))
            self.assertIsNone(found())

    def test_the_innermost_block_counts_but_only_with_a_key(self):
        reader = self.client.read_lock("k")

        @reader
        def work():
            outer = current_lease()
            with reader as inner:
                self.assertEqual((current_lease(), found()), (outer, inner))
            self.assertIs(found(), outer)

        work()
        with reader:
            self.assertRaisesRegex(PawlError, "pass the key", current_lease)

    def test_a_lost_lease_is_found_so_that_its_function_can_clean_up(self):
        def lose_and_look():
            self.client.lose("k")
            seen.append(current_lease("k").lost.is_set())

        seen = []
        self.assertRaises(LockLostError, self.lock(lose_and_look))
        with self.assertRaises(LockLostError), self.lock:
            lose_and_look()
        self.assertEqual(seen, [True, True])

        with self.lock, mock.patch("os.getpid", return_value=0):
            self.assertRaisesRegex(LockLostError, "after the fork", current_lease("k").check)

    def test_a_released_lease_is_not_found(self):
        with self.lock as lease:
            lease.release()
            self.assertIsNone(found())

        with self.assertRaises(TimeLimit), self.lock:
            sys.settrace(raise_on_next_call)
        self.assertIsNone(found())
        eventually(lambda: not self.client._session.keeper().blocks)

    async def test_a_task_of_a_decorated_function_has_its_lease_only_until_the_release(self):
        async def look():
            return found()

        @self.lock
        async def start():
            self.assertIs(await asyncio.create_task(look()), current_lease())
            return asyncio.create_task(later())

        async def later():
            await released.wait()
            return found()

        released = asyncio.Event()
        task = await start()
        released.set()
        self.assertIsNone(await task)
