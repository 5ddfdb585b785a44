"""What needs a clock that jumps, or is special to Python. The shared scenarios are in test/clients."""

import asyncio
import json
import math
import os
import pickle
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from unittest import mock

from pawlock import Client, LockHeldError, LockLostError, PawlError
from pawlock._pool import Pool

HUNG = 60
GRANT = {"token": 2**63 - 1, "left_ms": 30_000, "waited_ms": 0, "handle": "h"}


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        test, op = self.server.test, self.path.rpartition("/")[2]
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        test.sent[op].append(body)
        status, answer = test.answers[op](body)
        self.send_response_only(status)
        self.end_headers()
        self.wfile.write(answer if isinstance(answer, bytes) else json.dumps(answer).encode())


class Stage(unittest.IsolatedAsyncioTestCase):
    """A server that answers as told, and a clock that moves only as told."""

    def setUp(self):
        self.now = 0
        self.enterContext(mock.patch("pawlock._clock.now", lambda: self.now))
        self.sent = {"acquire": [], "renew": [], "release": []}
        self.answers = {
            "acquire": lambda _: (200, GRANT),
            "renew": lambda _: (503, {}),
            "release": lambda _: (200, {}),
        }
        server = self.enterContext(ThreadingHTTPServer(("127.0.0.1", 0), Handler))
        server.test = self
        threading.Thread(target=server.serve_forever, args=[0.02]).start()
        self.addCleanup(server.shutdown)
        self.client = Client(f"http://127.0.0.1:{server.server_port}")

    def script(self, op, *steps):
        """Answer op with steps of (seconds that pass, status, answer), and then as before."""
        steps, later = list(steps), self.answers[op]

        def answer(body):
            if not steps:
                return later(body)
            seconds, *result = steps.pop(0)
            self.now += seconds
            return result

        self.answers[op] = answer

    def eventually(self, done):
        end = time.monotonic() + HUNG
        while not done():
            self.assertLess(time.monotonic(), end)
            time.sleep(0.01)


class Deadlines(Stage):
    def assert_ends_at(self, lease, end):
        self.now = end - 0.001
        lease.check()
        self.now = end
        self.assertTrue(lease.lost.is_set())
        self.assertRaises(LockLostError, lease.check)
        self.assertRaises(LockLostError, lease.release)

    def renew_at(self, now):
        self.now = now
        self.eventually(lambda: self.sent["renew"])
        self.eventually(lambda: all(thread.name != "pawl renewal" for thread in threading.enumerate()))

    def test_a_grant_counts_from_its_request_and_ends_a_second_early(self):
        self.script("acquire", (8, 200, {**GRANT, "waited_ms": 3000}))
        lease = self.client.mutex("k").acquire()
        self.assertEqual(lease.token, 2**63 - 1)
        self.assert_ends_at(lease, 3 + 29)

    def test_a_renewal_counts_from_its_request(self):
        self.script("renew", (4, 200, GRANT))
        lease = self.client.mutex("k").acquire()
        self.renew_at(10)
        self.assert_ends_at(lease, 10 + 29)

    def test_a_late_renewal_revives_nothing(self):
        self.script("renew", (20, 200, GRANT))
        lease = self.client.mutex("k").acquire()
        self.renew_at(10)
        self.assertRaises(LockLostError, lease.check)

    def test_a_late_grant_is_given_back_and_its_id_is_dropped(self):
        self.script("acquire", (29, 200, {**GRANT, "token": 1}))
        self.script("release", (0, 504, {}))
        with self.client.once("k", 3600) as lease:
            self.assertEqual(lease.token, GRANT["token"])
            self.assertEqual(self.sent["release"], [{"handle": "h", "retry": True}])
        self.assertEqual(len({body["id"] for body in self.sent["acquire"]}), 2)

    async def test_a_suspension_is_told_long_before_the_next_renewal(self):
        self.script("acquire", (0, 200, {**GRANT, "left_ms": 3_600_000}))
        with self.assertRaises(LockLostError):
            async with self.client.mutex("k", ttl=3600):
                await asyncio.sleep(0.05)
                self.now = 3600
                await asyncio.sleep(HUNG)
                self.now = math.inf
        self.assertEqual(self.now, 3600)

    def test_leases_share_two_threads_that_end_with_them(self):
        before = set(threading.enumerate())
        leases = [self.client.mutex(str(i)).acquire() for i in range(10)]
        threads = [t for t in set(threading.enumerate()) - before if t.name.startswith("pawl")]
        self.assertEqual(len(threads), 2)
        for lease in leases:
            lease.release()
        self.eventually(lambda: not any(t.is_alive() for t in threads))
        lease = self.client.mutex("k").acquire()
        self.renew_at(10)
        lease.release()

    def test_a_wait_of_five_minutes_has_one_id(self):
        self.script("acquire", *[(10, 423, {})] * 31)
        self.assertRaises(LockHeldError, self.client.mutex("k", wait=300).acquire)
        self.assertEqual([body["wait_ms"] for body in self.sent["acquire"]], [10_000] * 30 + [0])
        self.assertEqual(len({body["id"] for body in self.sent["acquire"]}), 1)

    def test_a_release_that_arrives_after_the_ttl_is_no_loss(self):
        self.script("release", (31, 410, {"reason": "expired"}))
        with self.client.mutex("k") as lease:
            lease.release()
        self.assertEqual(len(self.sent["release"]), 1)
        self.assertFalse(lease.lost.is_set())
        self.assertRaisesRegex(LockLostError, "was released", lease.check)


class Blocks(Stage):
    def test_an_exit_is_not_hidden_by_a_loss(self):
        with self.assertRaises(SystemExit), self.client.mutex("k"):
            self.now = 30
            raise SystemExit

    def test_a_loss_shows_the_error_of_the_work_and_can_be_pickled(self):
        with self.assertRaises(LockLostError) as caught, self.client.mutex("k"):
            self.now = 30
            raise KeyError
        self.assertIsInstance(caught.exception.__context__, KeyError)
        self.assertEqual(repr(pickle.loads(pickle.dumps(caught.exception))), repr(caught.exception))

    def test_threads_that_share_a_lock_release_their_own_lease(self):
        lock = self.client.semaphore("k", 2)
        with ThreadPoolExecutor(1) as other:
            with lock as mine:
                theirs = other.submit(lock.__enter__).result()
            self.assertRaises(LockLostError, mine.check)
            theirs.check()
        lock.__exit__(None, None, None)  # in another thread than it was entered
        self.assertRaises(LockLostError, theirs.check)

    def test_generators_that_share_a_lock_release_their_own_lease_in_any_thread(self):
        lock = self.client.semaphore("k", 3)

        def dependency():
            with lock as lease:
                yield lease

        blocks = [dependency() for _ in range(3)]
        leases = [next(block) for block in blocks]
        next(blocks[0], None)
        with ThreadPoolExecutor(1) as other:
            other.submit(next, blocks[1], None).result()
        self.assertRaises(LockLostError, leases[0].check)
        self.assertRaises(LockLostError, leases[1].check)
        leases[2].check()
        blocks[2].close()

    async def test_tasks_that_share_a_blocking_lock_release_their_own_lease(self):
        lock, entered, leave = self.client.read_lock("k"), asyncio.Event(), asyncio.Event()

        async def other():
            with ExitStack() as stack:
                lease = stack.enter_context(lock)
                entered.set()
                await leave.wait()
                lease.check()

        with ExitStack() as stack:
            mine = stack.enter_context(lock)
            task = asyncio.create_task(other())
            await entered.wait()
        leave.set()
        await task
        self.assertRaises(LockLostError, mine.check)

    async def test_nested_losses_leave_no_cancellation_behind(self):
        with self.assertRaises(LockLostError):
            async with self.client.mutex("a"), self.client.mutex("b"):
                self.now = 30
                await asyncio.sleep(HUNG)
        await asyncio.sleep(0)
        self.assertEqual(asyncio.current_task().cancelling(), 0)

    async def test_a_loss_does_not_swallow_another_cancellation(self):
        with self.assertRaises(TimeoutError):
            async with asyncio.timeout(None) as timeout, self.client.mutex("k") as lease:
                self.now = 30
                lease.lost.is_set()
                timeout.reschedule(0)
                await asyncio.sleep(HUNG)

    async def test_a_lock_is_released_although_no_thread_can_start(self):
        async with self.client.mutex("k"):
            self.enterContext(mock.patch("pawlock._tasks._in_thread", side_effect=RuntimeError))
        self.assertEqual(len(self.sent["release"]), 1)

    async def test_a_grant_that_meets_a_cancellation_is_given_back(self):
        before = set(threading.enumerate())
        task = asyncio.create_task(self.client.once("k", 3600).__aenter__())
        await asyncio.sleep(0)
        self.eventually(lambda: any(t.name == "pawl timers" for t in set(threading.enumerate()) - before))
        task.cancel()
        with self.assertRaises(asyncio.CancelledError):
            await task
        self.eventually(lambda: self.sent["release"] == [{"handle": "h", "retry": True}])


class Input(Stage):
    def test_a_wrong_url_is_refused_without_its_password(self):
        for url in ["", "localhost:7295", "redis://:secret@h", "http://u:secret/@h", "http://u:1#secret@h"]:
            with self.subTest(url), self.assertRaises(ValueError) as caught:
                Client(url)
            self.assertNotIn("secret", str(caught.exception))

    def test_wrong_arguments_are_refused(self):
        for value in [-1, math.nan, "5", True]:
            self.assertRaisesRegex(ValueError, "ttl", self.client.mutex, "k", ttl=value)
            self.assertRaisesRegex(ValueError, "wait", self.client.mutex, "k", wait=value)
        self.assertRaisesRegex(ValueError, "slots", self.client.semaphore, "k", 0)
        self.assertRaisesRegex(ValueError, "every", self.client.once, "k", 0)
        self.assertRaisesRegex(ValueError, "token", Client, token="a\r\nb: c")

    def test_the_answer_of_another_program_is_no_grant(self):
        for status, answer in [(200, b"<html>"), (200, {}), (200, None), (302, b""), (404, b"no")]:
            self.script("acquire", (0, status, answer))
            self.assertRaisesRegex(PawlError, "not from pawl serve", self.client.mutex("k").acquire)


class Connections(unittest.TestCase):
    def test_a_connection_is_used_again_only_soon_and_by_its_process(self):
        pool, connection = Pool(), mock.Mock()
        connection.sock.recv.side_effect = BlockingIOError
        for pid, now, want in [(os.getpid(), 1, connection), (os.getpid(), 3, None), (-1, 1, None)]:
            with mock.patch("time.monotonic", return_value=0):
                pool.put(connection)
            with mock.patch("time.monotonic", return_value=now), mock.patch("os.getpid", return_value=pid):
                self.assertIs(pool.take(), want)


@unittest.skipUnless("PAWL_TEST_SERVER" in os.environ, "go test ./test/clients starts the server")
class Forks(unittest.TestCase):
    def test_a_child_renews_its_own_locks_and_leaves_those_of_its_parent(self):
        client = Client(os.environ["PAWL_TEST_SERVER"])
        with client.mutex("parent") as inherited:
            if (pid := os.fork()) == 0:
                try:
                    self.assertTrue(inherited.lost.wait())
                    self.assertRaisesRegex(LockLostError, "fork", inherited.check)
                    self.assertRaisesRegex(LockLostError, "fork", inherited.release)
                    with client.mutex("child", ttl=9):
                        rival = client.mutex("child", wait=10)
                        self.assertRaisesRegex(LockHeldError, f":{os.getpid()}", rival.acquire)
                    os._exit(0)
                finally:
                    os._exit(1)
            self.assertEqual(os.waitpid(pid, 0)[1], 0)
            self.assertRaises(LockHeldError, client.mutex("parent", wait=0).acquire)
