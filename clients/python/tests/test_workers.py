"""The threads of asyncio's requests, and the way of their results to the event loop."""

import asyncio
import contextvars
import gc
import os
import subprocess
import sys
import threading
import unittest
import weakref
from queue import Empty, SimpleQueue
from unittest import mock

from stage import HUNG, Stage, eventually

from pawlock._aio.calls import Call, _Mailbox
from pawlock._runtime import workers


def idle_threads():
    return len(workers._idle.get(os.getpid(), ()))


def in_worker(function=threading.current_thread):
    results = SimpleQueue()
    workers.start(lambda: results.put(function()))
    return results.get(timeout=HUNG)


class Workers(Stage):
    """An idle thread stays until the end of the test."""

    def setUp(self):
        super().setUp()
        self.patch("pawlock._runtime.workers._idle", {})
        self.patch("pawlock._runtime.workers.IDLE_FOR", 2 * HUNG)
        self.addCleanup(self.end_threads)

    def end_threads(self):
        for idle in workers._idle.values():
            for inbox in idle.copy():
                inbox.put(sys.exit)

    def idle_thread(self):
        thread = in_worker()
        eventually(idle_threads)
        return thread

    async def test_acquires_and_releases_reuse_one_thread(self):
        before = set(threading.enumerate())
        for key in "abc":
            async with self.client.mutex(key):
                eventually(idle_threads)
            eventually(idle_threads)
        self.assertEqual([t.name for t in set(threading.enumerate()) - before].count("pawl request"), 1)

    def test_no_job_waits_for_a_busy_thread(self):
        self.idle_thread()
        all_run = threading.Barrier(301, timeout=HUNG)
        for _ in range(300):
            workers.start(all_run.wait)
        all_run.wait()
        eventually(lambda: idle_threads() == 300)
        latest = in_worker()
        eventually(lambda: idle_threads() == 300)
        self.assertIs(in_worker(), latest)

    def test_an_idle_thread_exits(self):
        self.patch("pawlock._runtime.workers.IDLE_FOR", 0.01)
        thread = in_worker()
        eventually(lambda: not thread.is_alive())
        self.assertIsNot(in_worker(), thread)

    def test_a_thread_that_is_taken_as_it_times_out_runs_its_job(self):
        job = mock.Mock()
        workers._work(mock.Mock(get=mock.Mock(side_effect=[Empty, job, Empty])), {})
        job.assert_called_once()

    def test_an_idle_thread_does_not_keep_its_last_job(self):
        event = threading.Event()
        workers.start(event.set)
        event = weakref.ref(event)
        eventually(idle_threads)
        self.assertIsNone(event())

    def test_a_job_has_the_context_of_a_new_thread(self):
        variable = contextvars.ContextVar("variable", default="empty")
        in_worker(lambda: variable.set("earlier job"))
        variable.set("caller")
        for inherits, want in [(0, "empty"), (1, "caller")]:
            eventually(idle_threads)
            with mock.patch("pawlock._runtime.workers.sys", wraps=sys) as system:
                system.flags = mock.Mock(thread_inherit_context=inherits)
                self.assertEqual(in_worker(variable.get), want)

    def test_a_fork_without_hooks_inherits_no_thread(self):
        thread = self.idle_thread()
        with mock.patch("os.getpid", return_value=os.getpid() + 1):
            self.assertIsNot(in_worker(), thread)

    def test_no_thread_is_reused_beside_greenlets_or_while_python_exits(self):
        idle = self.idle_thread()
        for condition in ["pawlock._runtime.native.green", "sys.is_finalizing"]:
            with mock.patch(condition, return_value=True):
                thread = in_worker()
            self.assertIsNot(thread, idle)
            thread.join(HUNG)
            self.assertFalse(thread.is_alive())

    def test_a_failed_start_leaves_no_job_behind(self):
        job = mock.Mock()
        with mock.patch("threading.Thread.start", side_effect=RuntimeError):
            self.assertRaises(RuntimeError, workers.start, job)
        in_worker()
        job.assert_not_called()


class Processes(unittest.TestCase):
    PRELUDE = """
import asyncio, atexit, os, time, pawlock
from pawlock._runtime import workers
workers.IDLE_FOR = 3600
os.environ.pop("PAWL_TEST_SERVER", None)  # The private server would warn of it.
client = pawlock.Client("mem://")
async def use(key):
    async with client.mutex(key, ttl=3600):
        print(key, flush=True)
lease = asyncio.run(client.mutex("held", ttl=3600).acquire_async())
while not workers._idle[os.getpid()]:
    time.sleep(0.01)
"""

    def output(self, code):
        command = [sys.executable, "-Wignore::DeprecationWarning", "-c", self.PRELUDE + code]
        return subprocess.check_output(command, stderr=subprocess.STDOUT, text=True, timeout=HUNG).split()

    def test_both_sides_of_a_fork_lock_and_exit_beside_idle_threads(self):
        code = "os.wait() if os.fork() else print(workers._idle)\nasyncio.run(use('k'))"
        self.assertEqual(self.output(code), ["{}", "k", "k"])

    def test_an_exit_handler_releases(self):
        code = "atexit.register(lambda: asyncio.run(lease.release_async()) or print(lock.locked()))"
        self.assertEqual(self.output("lock = client.mutex('held')\n" + code), ["False"])


class Calls(unittest.TestCase):
    def test_results_that_arrive_together_wake_the_loop_once(self):
        wakes, results = [], []
        mailbox = _Mailbox(mock.Mock(call_soon_threadsafe=wakes.append))
        for batch in ["abc", "d"]:
            for result in batch:
                mailbox.post(lambda result=result: results.append(result))
            self.assertEqual(len(wakes), 1)
            wakes.pop()()
        self.assertEqual(results, list("abcd"))

    def test_a_cancelled_call_keeps_its_result_and_delays_no_other(self):
        async def main():
            cancelled, other = Call(None), Call(None)
            cancelled.finish(1)
            other.finish(2)
            cancelled.future.cancel()
            return await asyncio.wait_for(other.future, HUNG), cancelled.result()

        self.assertEqual(asyncio.run(main()), (2, 1))

    def test_a_call_that_outlives_its_loop_affects_no_other_loop_and_leaks_nothing(self):
        async def create():
            return Call(None)

        async def ask():
            return await asyncio.wait_for(Call(lambda: 2).start(), HUNG)

        late = asyncio.run(create())
        late.finish(1)
        self.assertEqual(asyncio.run(ask()), 2)
        loop = weakref.ref(late.future.get_loop())
        del late
        gc.collect()
        self.assertIsNone(loop())
