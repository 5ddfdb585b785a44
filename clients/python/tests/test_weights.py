"""A semaphore whose holders take several slots each. The program pawl must be in PATH."""

import asyncio
import unittest

from stage import HUNG

from pawlock import DeadlockError, LockHeldError, MemoryClient


class Weights(unittest.IsolatedAsyncioTestCase):
    def setUp(self):
        self.client = MemoryClient(ttl=3600, wait=0)
        self.addCleanup(self.client.close)

    def permit(self, weight, **options):
        return self.client.semaphore("k", 5000, weight=weight, **options)

    def test_they_add_up_to_the_slots(self):
        with self.permit(4000):
            self.assertEqual([self.permit(weight).locked() for weight in (1000, 1001)], [False, True])
            with self.assertRaises(LockHeldError) as held:
                self.permit(1001).acquire()
            self.assertEqual(held.exception.holder.weight, 4000)

            with self.client.multi(self.permit(1000), self.client.mutex("other")):
                self.assertEqual([holder.weight for holder in self.permit(1).holders()], [4000, 1000])
                self.assertTrue(self.permit(1).locked())

    async def test_a_waiter_starts_when_its_weight_fits(self):
        first, second = self.permit(2000).acquire(), self.permit(2000).acquire()
        waiter = asyncio.create_task(self.permit(3000, wait=HUNG).acquire_async())
        first.release()
        await waiter
        second.check()

    def test_the_deadlock_check_counts_them(self):
        with self.permit(4000):
            self.permit(1000, wait=HUNG).acquire().release()
            with self.assertRaises(DeadlockError) as deadlock:
                self.permit(1001, wait=HUNG).acquire()
        self.assertEqual(deadlock.exception.holder.weight, 4000)

    def test_a_resumed_lease_keeps_its_weight(self):
        with self.client.resume(self.permit(4000).acquire().detach()):
            self.assertRaises(DeadlockError, self.permit(1001, wait=HUNG).acquire)

    def test_all_slots_are_exclusive(self):
        reader = self.client.read_lock("k", wait=HUNG)
        with self.permit(5000):
            self.assertTrue(reader.locked())
            self.assertRaises(DeadlockError, reader.acquire)
        self.assertRaisesRegex(TypeError, "needs exclusive locks", self.permit(4999).transaction, None)

    def test_a_new_permit_tells_the_lost_one_that_leaves_it_no_room(self):
        lost = self.permit(4000).acquire()
        self.client.force_release("k", self.permit(1).holders()[0])
        with self.permit(1001):
            self.assertTrue(lost.lost.is_set())

    def test_a_weight_is_an_integer_from_one_to_the_slots(self):
        for weight in 0, -1, 5001, 2.0, True, None:
            self.assertRaisesRegex(
                ValueError, "weight of 'k' .* from 1 to its 5000 slots", self.permit, weight
            )
