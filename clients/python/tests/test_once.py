"""The period of a once job, and a run that outlasts it. The program pawl must be in PATH."""

import asyncio
import time
import unittest

from pawlock import LockHeldError, MemoryClient, OverrunError


class Once(unittest.TestCase):
    def setUp(self):
        self.client = MemoryClient(label="us")
        self.addCleanup(self.client.close)

    def test_the_period_is_eleven_twelfths_of_the_interval_also_after_a_resume(self):
        job = self.client.once("job", 12 * 3600)
        self.client.resume(job.acquire().detach()).release()
        self.assertAlmostEqual(job.holders()[0].left, 11 * 3600, delta=600)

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
