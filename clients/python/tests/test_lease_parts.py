"""The parts of a Lease, each without a lease or a clock."""

import math
import unittest

from pawlock._rules.job_run import JobRun
from pawlock._rules.pace import Pace
from pawlock._rules.term import Term


class TermTest(unittest.TestCase):
    def test_it_ends_a_little_before_the_store_expires_it(self):
        term = Term(100, 30_000, math.inf)
        self.assertEqual([term.due_loss(128.9), term.due_loss(129)], ["", "expired"])

    def test_a_renewal_counts_from_its_request_but_not_beyond_max_hold(self):
        term = Term(100, 30_000, 50)
        self.assertTrue(term.extend(110, 30_000))
        self.assertFalse(term.extend(105, 30_000))
        self.assertEqual(term.deadline(), 139)
        term.extend(130, 30_000)
        self.assertEqual([term.due_loss(149), term.due_loss(150)], ["", "max-hold"])

    def test_only_the_first_loss_counts_and_nothing_revives_it(self):
        term = Term(100, 30_000, math.inf)
        self.assertEqual([term.lose("forced", "first"), term.lose("expired", "second")], [True, False])
        self.assertFalse(term.extend(110, 30_000))
        self.assertEqual((term.loss_reason, term.loss_message, term.is_over()), ("forced", "first", True))

    def test_a_deadline_after_the_release_is_no_loss(self):
        term = Term(100, 30_000, math.inf)
        term.stop()
        self.assertEqual(term.due_loss(1000), "")


class PaceTest(unittest.TestCase):
    def test_a_renewal_is_due_after_a_third_or_when_the_store_needs_it(self):
        self.assertTrue(108 <= Pace({"left_ms": 31_000}, 100).renewal_at <= 110)
        self.assertTrue(101.6 <= Pace({"left_ms": 31_000, "renew_within_ms": 2000}, 100).renewal_at <= 102)

    def test_a_failure_is_retried_soon_and_delays_nothing(self):
        pace = Pace({"left_ms": 31_000}, 100)
        pace.began(110)
        self.assertEqual(pace.renewal_at, 115)
        pace.failed("down", 114.9)
        self.assertEqual((pace.renewal_at, pace.error), (115, "down"))
        pace.failed("down", 111)
        self.assertTrue(111.75 <= pace.renewal_at <= 112.5)
        pace.renewed({"left_ms": 31_000}, 112)
        self.assertEqual(pace.error, "")

    def test_a_manual_renewal_leaves_time_for_a_retry(self):
        pace = Pace({"left_ms": 31_000}, 100)
        self.assertEqual([pace.manual_timeout(left) for left in (1, 20, 1000)], [5, 16, 60])


class JobRunTest(unittest.TestCase):
    def test_it_counts_from_its_start_until_a_retry_is_allowed(self):
        run = JobRun(once=True, resumed=False)
        seen = [run.counts()]
        for event in (run.start, run.allow_retry):
            event()
            seen.append(run.counts())
        self.assertEqual(seen, [False, True, False])

    def test_a_resumed_run_has_started_and_a_mutex_has_no_run(self):
        self.assertTrue(JobRun(once=True, resumed=True).counts())
        self.assertFalse(JobRun(once=False, resumed=False).counts())
