"""Runs the samples for once, elections and handles as they are printed, under faults.

job_samples.py ONCE HANDLE DOWN, with two samples of the manual, and the URL of a Redis that is down.
The other samples are those of the docstrings.
"""

import inspect
import re
import sys
import textwrap
import unittest
from datetime import timedelta
from unittest import mock

from stage import HUNG

import pawlock
from pawlock import Client, LockHeldError, LockLostError, MemoryClient, UnavailableError

ONCE, HANDLE, DOWN = sys.argv[1:4]


def docstring_sample(method):
    return textwrap.dedent(re.search(r"::\n\n((?:    .*\n|\n)+)", inspect.getdoc(method))[1])


class Sample(unittest.TestCase):
    def setUp(self):
        self.client = self.enter(MemoryClient())
        self.names, self.runs = {"pawlock": pawlock, "timedelta": timedelta}, 0

    def enter(self, client):
        self.addCleanup(client.close)
        return client

    def take_the_store_down(self):
        self.client = self.enter(Client(DOWN, retry=0))

    def run_sample(self, code, then=lambda: None):
        """Run code on self.client. Its work, which may be a print, counts itself and calls then."""

        def work():
            self.runs += 1
            then()

        def printed(text, *_):
            if text.startswith("updating"):
                work()

        self.names.update(client=self.client, print=printed, write_report=work, schedule=work)
        with mock.patch("pawlock.Client", return_value=self.client):
            exec(code, self.names)  # noqa: S102 - it is the manual's


class OnceOfThePage(Sample):
    code, key = ONCE, "report"

    def test_a_second_run_is_skipped(self):
        self.run_sample(self.code)
        self.run_sample(self.code)
        self.assertEqual(self.runs, 1)

    def test_an_outage_is_no_skip(self):
        self.take_the_store_down()
        self.assertRaises(UnavailableError, self.run_sample, self.code)
        self.assertEqual(self.runs, 0)

    def test_a_busy_lock_in_the_job_is_no_skip(self):
        self.client.occupy("inner")
        self.assertRaises(
            LockHeldError, self.run_sample, self.code, self.client.mutex("inner", wait=0).acquire
        )

    def test_a_loss_is_reported(self):
        self.assertRaises(LockLostError, self.run_sample, self.code, lambda: self.client.lose(self.key))

    def test_a_hung_job_loses_its_lock_before_the_next_period(self):
        once = self.client.once

        def sooner(key, every, max_hold=None, **options):
            self.assertIsNotNone(max_hold)
            self.assertLess(max_hold, every.total_seconds() if isinstance(every, timedelta) else every)
            return once(key, every, max_hold=0.2, **options)

        with (
            mock.patch.object(self.client, "once", sooner),
            self.assertRaisesRegex(LockLostError, "max_hold"),
        ):
            self.run_sample(self.code, lambda: self.names["lease"].lost.wait(HUNG))


class OnceOfTheDocstring(OnceOfThePage):
    code, key = docstring_sample(Client.once), "report"


class Election(Sample):
    code = docstring_sample(Client.election)

    def test_the_leader_campaigns_again_after_a_loss_and_resigns_after_an_error(self):
        election, leaders = self.client.election("scheduler"), []

        def lose_and_then_fail():
            leaders.append(election.leader())
            if self.runs == 2:
                raise ZeroDivisionError
            self.client.lose("scheduler")

        self.assertRaises(ZeroDivisionError, self.run_sample, self.code, lose_and_then_fail)
        self.assertLess(leaders[0].token, leaders[1].token)
        self.assertIsNone(election.leader())

    def test_a_candidate_warns_of_an_outage_and_does_not_lead(self):
        self.take_the_store_down()

        def stop(text, *_):
            if "will retry" in text:
                raise InterruptedError

        with mock.patch("logging.Logger.warning", side_effect=stop):
            self.assertRaises(InterruptedError, self.run_sample, self.code)
        self.assertEqual(self.runs, 0)


class Handle(Sample):
    sender, worker = HANDLE.rsplit("\n\n", 1)

    def setUp(self):
        super().setUp()
        self.run_sample(self.sender)
        self.lock = self.client.mutex("invoice/42")
        self.assertTrue(self.lock.locked())

    def test_a_finished_job_does_not_run_again(self):
        self.run_sample(self.worker)
        self.assertRaises(LockLostError, self.run_sample, self.worker)
        self.assertEqual(self.runs, 1)

    def test_no_job_starts_after_a_loss(self):
        self.client.lose("invoice/42")
        self.assertRaises(LockLostError, self.run_sample, self.worker)
        self.assertEqual(self.runs, 0)

    def test_a_loss_during_the_job_is_reported(self):
        self.assertRaises(LockLostError, self.run_sample, self.worker, lambda: self.client.lose("invoice/42"))

    def test_a_failed_job_releases(self):
        self.assertRaises(ZeroDivisionError, self.run_sample, self.worker, lambda: 1 / 0)
        self.assertFalse(self.lock.locked())


unittest.main(argv=sys.argv[:1])
