"""The period of a once job, and a run that outlasts it. The program pawl must be in PATH."""

import asyncio
import time
import unittest
from datetime import date, datetime, timedelta, timezone
from unittest import mock

from test_outcomes import begin_in_sqlite

from pawlock import LockHeldError, MemoryClient, OverrunError
from pawlock._acquire.claim import Claim
from pawlock._sql.library import Database

HOUR = 3600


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


class Due(unittest.TestCase):
    """A job for every twelve hours, whose period is eleven."""

    def setUp(self):
        self.client = MemoryClient()
        self.addCleanup(self.client.close)

    def job(self, key, hours_late):
        due = datetime.now(timezone(timedelta(hours=-7))) - timedelta(hours=hours_late)
        return self.client.once(key, 12 * HOUR, due=due)

    def assert_locked_for(self, hours, job):
        self.assertAlmostEqual(job.holders()[0].left, hours * HOUR, delta=600)
        self.assertRaises(LockHeldError, job.acquire)

    def test_the_period_counts_from_the_tick(self):
        def in_transaction(job):
            with mock.patch("pawlock._sql.libraries.database_of", return_value=Database(begin_in_sqlite)):
                block = job.transaction(None)
            with block:
                pass

        for name, run in {
            "thread": lambda job: job.acquire().release(),
            "task": lambda job: asyncio.run(job.acquire_async()).release(),
            "multi": lambda job: self.client.multi(job, self.client.mutex("other")).acquire().release(),
            "transaction": in_transaction,
        }.items():
            with self.subTest(name):
                job = self.job(name, hours_late=4)
                run(job)
                self.assert_locked_for(7, job)

    def test_a_future_tick_counts_as_none_and_an_ancient_one_leaves_a_sixth(self):
        for name, hours_late, want in ("future", -4, 11), ("ancient", 10**7, 11 / 6):
            with self.subTest(name):
                job = self.job(name, hours_late)
                job.acquire().release()
                self.assert_locked_for(want, job)

    def test_it_must_be_a_datetime_with_a_time_zone(self):
        naive = datetime.now(timezone.utc).replace(tzinfo=None)
        for due, want in (naive, ValueError), (date(2027, 1, 1), TypeError), (time.time(), TypeError):
            self.assertRaisesRegex(want, "due of 'k' .* time zone", self.client.once, "k", 60, due=due)

    def test_it_is_no_decorator(self):
        job = self.job("k", 0)
        self.assertRaisesRegex(TypeError, r"with client\.once\(key, every, due=tick\)", job, print)
        self.assertRaisesRegex(TypeError, r"with client\.multi", self.client.multi(job), print)
