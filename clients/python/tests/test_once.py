"""The period of a once job, and a run that outlasts it. The program pawl must be in PATH."""

import asyncio
import time
import unittest
from unittest import mock

from pawlock import LockHeldError, MemoryClient, OverrunError
from pawlock._acquire.claim import Claim


class Once(unittest.TestCase):
    def setUp(self):
        self.client = MemoryClient(label="us")
        self.addCleanup(self.client.close)

    def test_the_period_is_eleven_twelfths_of_the_interval_also_after_a_resume(self):
        job = self.client.once("job", 12 * 3600)
        self.client.resume(job.acquire().detach()).release()
        self.assertAlmostEqual(job.holders()[0].left, 11 * 3600, delta=600)

    def test_a_task_that_has_waited_for_a_holder_is_not_late(self):
        holder = self.client.mutex("job").acquire()
        bodies, make_body = [], Claim._acquire_body

        def short_poll(claim, wait):
            bodies.append(make_body(claim, min(wait, 0.05)))
            return bodies[-1]

        async def wait_behind_holder():
            waiter = asyncio.ensure_future(self.client.once("job", 3600, wait=600).acquire_async())
            while len(bodies) < 3 and not waiter.done():
                await asyncio.sleep(0.01)
            await asyncio.to_thread(holder.release)
            return await waiter

        with mock.patch.object(Claim, "_acquire_body", short_poll):
            asyncio.run(wait_behind_holder()).release()
        self.assertNotIn("late_ms", bodies[-1])

    def test_a_skip_behind_an_overdue_run_is_an_error_unless_max_hold_allows_the_run(self):
        self.client.once("job", 0.01, ttl=3600).acquire()
        time.sleep(0.05)
        for options, want in [
            ({}, OverrunError),
            ({"wait": 0.01}, OverrunError),
            ({"max_hold": 0.02}, OverrunError),
            ({"max_hold": 3600}, LockHeldError),
        ]:
            job = self.client.once("job", 0.01, **options)
            for acquire in (
                job.acquire,
                self.client.multi(job).acquire,
                lambda j=job: asyncio.run(j.acquire_async()),
            ):
                with self.subTest(options), self.assertRaises(want) as raised:
                    acquire()
                self.assertIs(type(raised.exception), want)
                self.assertEqual(raised.exception.holder.label, "us")
        self.assertRaisesRegex(
            OverrunError, "us started.*set max_hold", self.client.once("job", 0.01).acquire
        )
        self.assertFalse(issubclass(OverrunError, LockHeldError))

    def test_a_run_within_its_period_is_an_ordinary_skip(self):
        job = self.client.once("job", 3600)
        with job:
            self.assertRaises(LockHeldError, job.acquire)
