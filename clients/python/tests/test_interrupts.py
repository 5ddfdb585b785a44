"""A signal handler raises at each point of an acquire or a release in turn. No lock may stay."""

import contextvars
import functools
import gc
import itertools
import json
import sys
import threading
from concurrent import futures
from pathlib import Path
from unittest import mock

from stage import GRANT, HUNG, Stage, eventually
from test_hand_overs import queued
from test_outcomes import begin_in_sqlite

import pawlock
from pawlock import Client, Observer
from pawlock._requests.server import Server
from pawlock._sql.library import Database

PACKAGE = str(Path(pawlock.__file__).parent)


class Interrupt(BaseException):
    """What a signal handler raises."""


class Signal:
    """Raises at the nth point at which Python can run a handler: a function begins, or a C call returns."""

    def __init__(self, nth):
        self._points = itertools.count()
        self._nth = nth
        self.where = None

    def arm(self, *_):
        sys.setprofile(self._profile)

    def disarm(self, *_):
        sys.setprofile(None)

    def _profile(self, frame, event, function):
        if event not in ("call", "c_return"):
            return
        if event == "c_return" and function.__name__ == "__enter__":  # No code could release that mutex.
            return
        code = frame.f_code
        # Of the standard library, only the methods count that end or begin a with block of the package.
        is_manager = code.co_name in ("__enter__", "__exit__") and code.co_filename.endswith("contextlib.py")
        if (code.co_filename.startswith(PACKAGE) or is_manager) and next(self._points) == self._nth:
            self.where = f"{event} in {code.co_name}, {Path(code.co_filename).name}:{frame.f_lineno}"
            raise Interrupt  # Python then removes this function.


class Interrupts(Stage):
    def setUp(self):
        super().setUp()
        self.patch("pawlock._requests.turns._queues", {})
        self.patch("pawlock._acquire.claim.Claim._withdraw_later")
        self.patch("pawlock._sql.libraries.database_of", return_value=Database(begin_in_sqlite))
        self.patch("pawlock._runtime.timers.TICK", 0.02)
        self.patch(
            "sys.unraisablehook", lambda _: None
        )  # Python drops an exception that interrupts a finalizer.
        self.patch("pawlock._requests.server.Server._exchange", self.exchange)
        self.patch("pawlock._transport.shared.SharedServer.connect")
        self.client = Client(self.url, observer=Observer(), ttl=3600)
        self.addCleanup(self.client.close)
        self.keeper = self.client._session.keeper()

        self.held = {}  # the store's keys, by their claims' IDs
        self.counted = set()  # the keys whose release has counted as the run of a job
        self.on_grant = lambda key: None
        self.where = {}  # where the signal has struck, by key
        self.errors = []  # A program may keep an exception, and with it the frames.
        gc.disable()  # A finalizer would shift the points, so that a sweep skips some.
        self.addCleanup(gc.enable)
        self.addCleanup(gc.collect)  # SQLite's connections must be closed in this thread.
        self.addCleanup(self.errors.clear)

    def exchange(self, _connection, _pool, request, _timeout, _abort):
        """Play the store without a socket, because there are thousands of requests."""
        head, _, text = request.partition(b"\r\n\r\n")
        body = json.loads(text)
        if b"/v1/acquire" in head:
            self.held[body["id"]] = body["key"]
            self.on_grant(body["key"])
            block = {"block": 4} if b"Pawl-Hand-Over" in head else {}
            answer = GRANT | {"token": 1, "left_ms": 3_600_000, "handle": body["id"]} | block
            return 200, json.dumps(answer).encode()

        key = self.held.pop(body.get("handle") or body["id"], None)
        if body.get("retry") is False:
            self.counted.add(key)
        return 200, b"{}"

    def sweep(self, name, run):
        """Call run with a new key and an ever later signal, until it ends before the signal."""
        for nth in itertools.count():
            key, signal = f"{name}/{nth}", Signal(nth)
            try:
                contextvars.copy_context().run(run, key, signal)  # A kept exception keeps its context too.
            except Interrupt as error:
                self.errors.append(error)
            finally:
                signal.disarm()
            if not signal.where:
                self.assertGreater(nth, 20)
                return
            self.where[key] = signal.where

    def assert_nothing_stays(self):
        def leftovers():
            leases = [*self.keeper.leases.copy(), *self.keeper.releasing.copy(), *self.keeper.blocks.copy()]
            keys = {*self.held.copy().values(), *(lease.key for lease in leases), *self.keeper.lobby.demands}
            return {self.where.get(key.removesuffix("+"), key) for key in keys}

        try:
            eventually(lambda: not leftovers())  # A timer finds a block whose exit was skipped.
        except AssertionError:
            self.fail(f"a lock stays after a signal at {leftovers()}")

        self.on_grant = lambda key: None
        threads = futures.ThreadPoolExecutor(1)
        self.addCleanup(threads.shutdown, wait=False)
        for key, where in self.where.items():
            for lock in self.multi(key), self.client.mutex(key):
                next_caller = threads.submit(lambda lock=lock: lock.acquire().release())
                self.assertTrue(futures.wait([next_caller], HUNG).done, f"it hangs after a signal at {where}")
                next_caller.result()

    def multi(self, key, **options):
        return self.client.multi(self.client.mutex(key), self.client.mutex(key + "+"), **options)

    def blocks(self):
        """Return functions that each run work under a key."""

        def in_block(manager, key, work):
            with manager(key):
                work()

        managers = {
            "mutex": self.client.mutex,
            "semaphore": lambda key: self.client.semaphore(key, 2),
            "once": lambda key: self.client.once(key, 3600),
            "multi in rounds": self.multi,
            "multi in order": lambda key: self.multi(key, wait=0),
            "transaction": lambda key: self.client.once(key, 3600).transaction(None),
        }
        blocks = {name: functools.partial(in_block, manager) for name, manager in managers.items()}
        return blocks | {"decorator": lambda key, work: self.client.mutex(key)(work)()}

    def test_between_a_grant_and_the_work(self):
        for name, block in self.blocks().items():

            def run(key, signal, block=block):
                self.on_grant = lambda granted: granted == key and signal.arm()
                block(key, signal.disarm)

            self.sweep(name, run)

        jobs = [key for key in self.where if key.startswith("once")]
        self.assertEqual([self.where[key] for key in jobs if key in self.counted], [])
        self.assert_nothing_stays()

    def test_between_the_work_and_the_end_of_its_block(self):
        for name, block in self.blocks().items():
            self.sweep(name, lambda key, signal, block=block: block(key, signal.arm))
        self.assert_nothing_stays()

    def test_in_a_release_outside_a_block(self):
        def run(key, signal):
            lease = self.client.mutex(key).acquire()
            with mock.patch.object(lease, "_begin_release", armed(signal, lease._begin_release)):
                lease.release()

        self.sweep("bare", run)
        self.assert_nothing_stays()

    # Another thread waits for the key, and must get it although the clock stands still.

    def start_waiter(self, key):
        served = threading.Event()

        def wait():
            with self.client.mutex(key):
                if (
                    key in self.held.copy().values()
                ):  # The interrupted holder must not release its heir's grant.
                    served.set()

        before = queued()
        threading.Thread(target=wait, daemon=True).start()
        eventually(lambda: queued() > before)
        return served

    def sweep_beside_a_waiter(self, run):
        def run_and_serve(key, signal):
            waiters = []
            try:
                run(key, signal, lambda: waiters.append(self.start_waiter(key)))
            finally:
                signal.disarm()
                self.on_grant = lambda key: None
                self.assertTrue(
                    waiters[0].wait(HUNG), f"the waiter has no lock after a signal at {signal.where}"
                )

        self.sweep("k", run_and_serve)
        self.assert_nothing_stays()

    def test_after_a_grant_the_next_waiter_gets_its_turn(self):
        def run(key, signal, start_waiter):
            def on_grant(_):
                self.on_grant = lambda key: None
                start_waiter()
                signal.arm()

            self.on_grant = on_grant
            self.client.mutex(key).acquire().release()

        with mock.patch("pawlock.Lease.release", disarming(pawlock.Lease.release)):
            self.sweep_beside_a_waiter(run)

    def release_in_a_streak(self):
        def run(key, signal, start_waiter):
            with self.client.mutex(key):
                start_waiter()
                signal.arm()

        self.patch("pawlock._acquire.key_place.wants_block", return_value=True)
        self.sweep_beside_a_waiter(run)

    def test_in_a_hand_over(self):
        with mock.patch.object(Server, "send", autospec=True, side_effect=Server.send) as send:
            self.release_in_a_streak()
        keys = [call.args[2] for call in send.call_args_list if call.args[1] == "acquire"]
        self.assertEqual(keys.count(f"k/{len(self.where)}"), 1)  # Without a signal, the waiter was an heir.

    def test_in_the_release_that_ends_a_streak(self):
        self.patch("pawlock._rules.streak.Streak.may_hand_over", return_value=False)
        self.release_in_a_streak()


def armed(signal, function):
    def call():
        if not signal.where:
            signal.arm()
        return function()

    return call


def disarming(method):
    def call(*args):
        sys.setprofile(None)
        return method(*args)

    return call
