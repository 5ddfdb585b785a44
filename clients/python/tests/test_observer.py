"""The events that an observer receives. test/clients tests the observer for Prometheus."""

import asyncio
import contextvars
import threading
from contextlib import ExitStack
from unittest.mock import ANY

from stage import GRANT, HUNG, Stage, eventually
from test_handles import HANDLE

from pawlock import Client, LockHeldError, LockLostError, MemoryClient, Observer, PawlError, UnavailableError

EVENTS = ["acquiring", "acquired", "not_acquired", "renewed", "renew_failed", "lost", "released"]
ACQUIRED = [("acquiring", "k"), ("acquired", "k", 0)]
RELEASED = ("released", "k", 0, None)


class Events(Stage):
    def setUp(self):
        super().setUp()
        self.patch("pawlock._observe.events.DELIVERY_TIMEOUT", HUNG)
        self.answers["renew"] = lambda _: (200, GRANT)
        self.events, self.hooks, self.observer = [], {}, Observer()
        for name in EVENTS:
            setattr(self.observer, name, lambda *args, name=name: self.record(name, *args))
        self.client = Client(self.url, retry=0, observer=self.observer)
        self.addCleanup(self.client.close)
        self.lock = self.client.mutex("k", auto_renew=False)

    def record(self, name, subject, *args):
        args = [type(arg) if isinstance(arg, BaseException) else arg for arg in args]
        self.events.append((name, getattr(subject, "key", subject), *args))
        self.hooks.get(name, id)(subject)

    def expect(self, *events):
        self.assertEqual(self.events, list(events))
        self.events.clear()

    def raise_in(self, names, error):
        def fail(_):
            raise error

        self.hooks = dict.fromkeys(names, fail)

    async def test_every_kind_of_lock(self):
        client = self.client
        for lock in [
            self.lock,
            client.semaphore("k", 2),
            client.read_lock("k"),
            client.once("k", 60),
            client.multi(self.lock),
        ]:
            with ExitStack() as stack:
                lease = stack.enter_context(lock)
                self.expect(*ACQUIRED)
            lease.release()
            self.expect(RELEASED)
            async with lock:
                self.expect(*ACQUIRED)
            self.expect(RELEASED)
        self.lock(lambda: None)()
        await asyncio.to_thread(client.election("k").run, id)
        await client.election("k").run_async(lambda _: asyncio.sleep(0))
        self.expect(*[*ACQUIRED, RELEASED] * 3)

    async def test_resume_and_detach(self):
        self.client.resume(HANDLE).detach()
        await (await self.client.resume_async(HANDLE)).detach_async()
        self.expect(*[*ACQUIRED, ("renewed", "k", 0, 29), RELEASED] * 2)
        self.script("renew", (2, 410, {}))
        self.assertRaises(LockLostError, self.client.resume, HANDLE)
        self.expect(ACQUIRED[0], ("not_acquired", "k", 2, "error", LockLostError))

    def test_a_long_wait_is_one_event(self):
        self.script("acquire", (10, 423, {}), (1, 503, {}), (10, 423, {}))
        with self.lock:
            self.now += 5
        self.expect(ACQUIRED[0], ("acquired", "k", 21), ("released", "k", 5, None))

    async def test_results(self):
        for wait, status, result, error in [
            (0, 423, "busy", LockHeldError),
            (5, 423, "timeout", LockHeldError),
            (0, 401, "error", PawlError),
        ]:
            self.answers["acquire"] = lambda _, status=status: (status, {})
            self.script("acquire", (5, status, {}))
            with self.assertRaises(error):
                await self.client.mutex("k", wait=wait).acquire_async()
            self.expect(ACQUIRED[0], ("not_acquired", "k", 5, result, error))

    def test_a_multi_that_fails_releases_its_first_key(self):
        self.script("acquire", (0, 200, GRANT), (0, 423, {}))
        self.assertRaises(LockHeldError, self.client.multi(self.lock, self.client.mutex("z"), wait=0).acquire)
        self.expect(*ACQUIRED, ("acquiring", "z"), ("not_acquired", "z", 0, "busy", LockHeldError), RELEASED)

    async def test_cancelled_tasks_with_and_without_a_thread(self):
        self.answers["acquire"] = lambda _: (423, {})
        tasks = [asyncio.create_task(self.lock.acquire_async()) for _ in range(100)]
        await asyncio.sleep(0)
        self.expect(*[ACQUIRED[0]] * 100)
        for task in tasks:
            task.cancel()
        await asyncio.wait(tasks)
        eventually(lambda: len(self.events) >= 100)
        self.expect(*[("not_acquired", "k", 0, "canceled", asyncio.CancelledError)] * 100)

    def test_manual_renewals_and_an_unconfirmed_release(self):
        self.script("renew", (1, 503, {}), (2, 200, GRANT))
        self.script("release", (0, 503, {}))
        with self.lock as lease:
            self.assertRaises(UnavailableError, lease.renew)
            lease.renew()
        self.expect(
            *ACQUIRED,
            ("renew_failed", "k", 28, UnavailableError),
            ("renewed", "k", 2, 26),
            ("released", "k", 3, UnavailableError),
        )

    def test_a_background_renewal(self):
        with self.client.mutex("k"):
            self.now = 10
            eventually(lambda: len(self.events) == 3)
            self.expect(*ACQUIRED, ("renewed", "k", 0, 19))

    def test_each_loss_is_the_last_event(self):
        def expire():
            self.now += 29

        def steal():
            self.script("renew", (0, 410, {"reason": "stolen"}))
            self.assertRaises(LockLostError, lease.renew)

        for reason, max_hold, cause in [
            ("expired", None, expire),
            ("max-hold", 5, expire),
            ("stolen", None, steal),
            ("deleted", None, lambda: self.script("release", (0, 410, {"reason": "deleted"}))),
            ("closed", None, self.client.close),
        ]:
            lease = self.client.mutex("k", max_hold=max_hold, auto_renew=False).acquire()
            cause()
            self.assertRaises(LockLostError, lease.release)
            self.expect(*ACQUIRED, ("lost", "k", reason, LockLostError))

    def test_close_reports_a_lease_that_nobody_releases(self):
        self.lock.acquire()
        self.client.close()
        eventually(lambda: len(self.events) == 3)
        self.expect(*ACQUIRED, ("lost", "k", "closed", LockLostError))

    def test_holders_are_told_first_and_a_stuck_observer_delays_no_other_loss(self):
        told, seen, proceed = [], [], threading.Event()
        self.addCleanup(proceed.set)
        self.hooks["lost"] = lambda lease: seen.append(lease in told) or proceed.wait()
        for lease in [self.lock.acquire(), self.lock.acquire()]:
            lease._watch(lambda lease=lease: told.append(lease))
        self.now = 29
        eventually(lambda: len(seen) == 2)
        self.assertEqual(seen, [True, True])
        self.assertRaises(LockLostError, lease.check)

    async def test_exceptions_change_nothing_and_are_logged_once(self):
        with self.assertLogs("pawlock", "ERROR") as logs:
            for error in [ValueError, asyncio.CancelledError]:
                self.raise_in(EVENTS, error)
                self.test_manual_renewals_and_an_unconfirmed_release()
                await self.test_results()
                self.answers["acquire"] = lambda _: (200, GRANT)
                await self.test_every_kind_of_lock()
            self.test_each_loss_is_the_last_event()
        self.assertCountEqual([record.args[0] for record in logs.records], EVENTS)

    def test_ctrl_c_in_the_observer_leaves_no_lease(self):
        self.raise_in(["acquired"], KeyboardInterrupt)
        self.assertRaises(KeyboardInterrupt, self.lock.acquire)
        self.assertRaises(KeyboardInterrupt, self.client.resume, HANDLE)  # The handle stays valid.
        self.assertEqual(self.sent["release"], [{"handle": "h", "retry": True}])
        self.expect(*[*ACQUIRED, RELEASED] * 2)

    async def test_the_observer_sees_the_callers_context(self):
        request, seen = contextvars.ContextVar("request", default=None), []
        self.hooks = dict.fromkeys(EVENTS, lambda _: seen.append(request.get()))
        request.set(42)
        async with self.lock:
            pass
        self.assertEqual(seen, [42] * 3)

    def test_a_memory_client_does_not_report_its_rival(self):
        with MemoryClient(observer=self.observer) as client, client.occupy("other"):
            client.mutex("k", ttl=3600).acquire()
            client.lose("k")
            self.expect(*ACQUIRED, ("lost", "k", "forced", ANY))
        self.expect()

    def test_invalid_observers(self):
        class Async(Observer):
            async def lost(self, lease, reason, error):
                pass

        for observer in [Observer, print, Async()]:
            self.assertRaisesRegex(TypeError, "^observer", Client, self.url, observer=observer)
