"""Threads that must not crash Python as it exits."""

import threading
import unittest
from unittest import mock

from pawlock._runtime import native
from pawlock._runtime.warnings import Warnings


class Exit(unittest.TestCase):
    def test_the_start_of_a_bare_thread_waits_until_it_runs(self):
        steps = mock.Mock()
        steps.allocate_lock = lambda: steps.lock
        with mock.patch.object(native, "original", lambda name: getattr(steps, name)):
            native.start_bare_thread(steps.work)
        steps.start_new_thread.call_args.args[0]()
        self.assertEqual(
            [name for name, _, _ in steps.mock_calls],
            ["lock.acquire", "start_new_thread", "lock.acquire", "lock.release", "work"],
        )

    def test_the_thread_of_warnings_calls_no_sleep_that_may_be_green(self):
        sleepers, rounds = [], [False, True]
        with mock.patch("time.sleep", lambda _: sleepers.append(threading.current_thread())):
            Warnings(rounds.pop)._collect()
        self.assertNotIn(threading.current_thread(), sleepers)
