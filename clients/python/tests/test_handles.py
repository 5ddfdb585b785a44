"""Handles while the server fails or is slow. test/clients passes them to Go and the program."""

import asyncio
import base64
import contextlib
import json
import threading
import unittest

from stage import GRANT, HUNG, Stage, eventually

from pawlock import LockHeldError, LockLostError, MemoryClient, UnavailableError

HANDLE = "pawl1." + base64.urlsafe_b64encode(b'{"k":"k","f":7,"w":1,"c":1}').decode()
RESUME_KEY = "pawl-resumed/3c779931111cefffc0b69a9194f79dd8"  # as in Go's TestTheKeyOfAResumeLock
FIELDS = {"k": "k", "f": 7, "w": 1, "c": 1, "i": f"web/{'0' * 32}.1", "t": 30 * 10**9}
FULL_HANDLE = "pawl1." + base64.urlsafe_b64encode(json.dumps(FIELDS).encode()).decode().rstrip("=")
RESUME_LOCK = GRANT["handle"]
PAUSED = {"error": "Redis is in quarantine", "paused_ms": 30_000}


class Handles(Stage):
    def test_a_failed_detach_keeps_the_lease(self):
        with self.client.mutex("k") as lease:
            self.assertRaises(UnavailableError, lease.detach)
            lease.check()
        self.assertEqual(len(self.sent["release"]), 1)

    async def test_a_handle_may_be_given_by_name(self):
        self.answers["renew"] = lambda _: (200, GRANT)
        self.assertEqual(self.client.resume(handle=HANDLE).token, 7)
        self.assertEqual((await self.client.resume_async(handle=HANDLE)).token, 7)

    def test_a_resumed_lease_counts_from_its_request(self):
        self.script("renew", (25, 200, GRANT), (5, 200, GRANT))
        self.assertRaisesRegex(UnavailableError, "too late", self.client.resume, HANDLE)
        lease = self.client.resume(HANDLE)
        self.now += 23.9
        lease.check()
        self.now += 0.2
        self.assertRaises(LockLostError, lease.check)
        self.assertEqual(self.sent["release"], [])


class ResumeLock(Stage):
    def setUp(self):
        super().setUp()
        self.answers["renew"] = lambda _: (200, GRANT)

    def handles(self, op):
        return [body["handle"] for body in self.sent[op]]

    def test_it_is_acquired_and_renewed_first_and_released_last(self):
        with self.client.resume(FULL_HANDLE) as lease:
            lease.renew()
        self.assertEqual(
            [(body["key"], body["ttl_ms"]) for body in self.sent["acquire"]], [(RESUME_KEY, 30_000)]
        )
        self.assertEqual(self.handles("renew"), [RESUME_LOCK, FULL_HANDLE] * 2)
        self.assertEqual(self.handles("release"), [FULL_HANDLE, RESUME_LOCK])

    def test_a_held_resume_lock_leaves_the_lock_alone(self):
        self.script("acquire", (0, 423, {}))
        self.assertRaisesRegex(
            LockHeldError, "'k': the handle is already resumed", self.client.resume, FULL_HANDLE
        )
        self.assertEqual(self.sent["renew"] + self.sent["release"] + self.sent["withdraw"], [])

    def test_a_denied_resume_lock_is_done_without(self):
        denied = {"code": "denied", "error": "the store redis does not permit it to this server"}
        for status, answer in (403, {}), (400, {}), (502, denied):
            self.script("acquire", (0, status, answer))
            self.client.resume(FULL_HANDLE).release()
        self.assertEqual(self.handles("renew") + self.handles("release"), [FULL_HANDLE] * 6)

    def test_an_outage_fails_the_resume_and_withdraws_the_resume_lock(self):
        self.script("acquire", (1, 503, {}), (5, 503, {}))
        self.assertRaises(UnavailableError, self.client.resume, FULL_HANDLE)
        self.assertEqual(len({body["id"] for body in self.sent["acquire"] + self.sent["withdraw"]}), 1)
        self.assertEqual((len(self.sent["withdraw"]), self.sent["renew"]), (1, []))

    def test_a_lost_resume_lock_ends_the_lease(self):
        lease = self.client.resume(FULL_HANDLE)
        self.script("renew", (0, 410, {"reason": "forced"}))
        self.assertRaisesRegex(LockLostError, "'k' is lost, because the resume lock", lease.renew)

    def test_the_lease_does_not_outlast_its_resume_lock(self):
        self.script("renew", (0, 200, {"left_ms": 10_000}))
        lease = self.client.resume(FULL_HANDLE, auto_renew=False)
        self.now = 9
        self.assertRaises(LockLostError, lease.check)

    def test_it_stays_after_a_release_that_is_not_confirmed(self):
        for lost in False, True:
            lease = self.client.resume(FULL_HANDLE, max_hold=20, auto_renew=False)
            self.now += 20 * lost
            self.script("release", (16, 503, {}))
            with contextlib.suppress(LockLostError):
                lease.release()
        self.assertEqual(self.handles("release"), [FULL_HANDLE] * 2)

    def test_close_releases_it_after_the_lock(self):
        self.client.resume(FULL_HANDLE)
        self.client.close()
        self.assertEqual(self.handles("release"), [FULL_HANDLE, RESUME_LOCK])

    async def test_a_cancelled_resume_releases_only_the_resume_lock(self):
        go = threading.Event()
        self.answers["renew"] = lambda _: go.wait(HUNG) and (200, GRANT)
        task = asyncio.create_task(self.client.resume_async(FULL_HANDLE))
        await asyncio.sleep(0)
        task.cancel()
        go.set()
        with self.assertRaises(asyncio.CancelledError):
            await task
        eventually(lambda: self.sent["release"])
        self.assertEqual(self.handles("release"), [RESUME_LOCK])


class Pause(Stage):
    def setUp(self):
        super().setUp()
        self.patch("pawlock._acquire.resume.PAUSE_POLL", 0.001)
        self.answers["renew"] = lambda _: (200, GRANT)
        self.answers["lock"] = lambda _: (200, {"holders": []})

    def pause(self, tries):
        """Refuse the resume lock that often, with 10 s for each try."""
        self.script("acquire", *[(10, 503, PAUSED)] * tries)

    def renewed(self):
        return [body["handle"] for body in self.sent["renew"]]

    def test_a_resume_keeps_the_lock_alive_until_the_pause_ends(self):
        self.pause(13)
        self.client.resume(FULL_HANDLE)
        self.assertEqual(self.renewed(), [FULL_HANDLE] * 13 + [RESUME_LOCK, FULL_HANDLE])

    async def test_so_does_resume_async(self):
        self.pause(13)
        await self.client.resume_async(FULL_HANDLE)
        self.assertEqual(self.renewed(), [FULL_HANDLE] * 13 + [RESUME_LOCK, FULL_HANDLE])

    def test_a_resume_gives_up_after_the_longest_pause(self):
        self.pause(20)
        self.assertRaisesRegex(UnavailableError, "in quarantine", self.client.resume, FULL_HANDLE)
        self.assertEqual((self.now, len(self.sent["withdraw"])), (140, 1))

    def test_the_lock_is_renewed_only_if_its_resume_lock_is_known_to_be_free(self):
        for answer in (200, {"holders": [{"holder": "first"}]}), (503, {}):
            self.answers["lock"] = lambda _, answer=answer: answer
            self.script("acquire", (10, 503, PAUSED), (0, 423, {}))
            self.assertRaises(LockHeldError, self.client.resume, FULL_HANDLE)
        self.assertEqual(self.renewed(), [])

    def test_a_lost_lock_ends_the_wait(self):
        self.pause(13)
        self.script("renew", (0, 410, {"reason": "expired"}))
        self.assertRaises(LockLostError, self.client.resume, FULL_HANDLE)
        self.assertEqual((self.now, len(self.sent["withdraw"])), (10, 1))

    async def test_a_cancellation_ends_the_wait(self):
        self.answers["acquire"] = lambda _: (503, PAUSED)
        task = asyncio.create_task(self.client.resume_async(FULL_HANDLE))
        await asyncio.to_thread(eventually, lambda: len(self.sent["renew"]) > 1)
        task.cancel()
        with self.assertRaises(asyncio.CancelledError):
            await task
        eventually(lambda: self.sent["withdraw"])

        tries = len(self.sent["acquire"])
        await asyncio.sleep(0.1)
        self.assertEqual((len(self.sent["acquire"]), self.sent["release"]), (tries, []))


class ResumedTwice(unittest.IsolatedAsyncioTestCase):
    async def test_the_second_resume_fails_until_the_first_lease_has_ended(self):
        with MemoryClient(label="first") as client:
            handle = client.mutex("k", ttl=3600, wait=0).acquire().detach()
            first = client.resume(handle)
            with self.assertRaisesRegex(LockHeldError, "already resumed by first.*acquire it again"):
                client.resume(handle)
            second = client.resume(first.detach())
            async with await client.resume_async(await second.detach_async()):
                self.assertRaises(LockHeldError, client.resume, handle)
            for _ in range(2):  # The failure leaves no resume lock.
                self.assertRaises(LockLostError, client.resume, handle)
