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
MARKER_KEY = "pawl-resumed/3c779931111cefffc0b69a9194f79dd8"  # as in Go's TestTheKeyOfAMarker
FIELDS = {"k": "k", "f": 7, "w": 1, "c": 1, "i": f"web/{'0' * 32}.1", "t": 30 * 10**9}
FULL_HANDLE = "pawl1." + base64.urlsafe_b64encode(json.dumps(FIELDS).encode()).decode().rstrip("=")
MARKER = GRANT["handle"]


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


class Marker(Stage):
    def setUp(self):
        super().setUp()
        self.answers["renew"] = lambda _: (200, GRANT)

    def handles(self, op):
        return [body["handle"] for body in self.sent[op]]

    def test_it_is_acquired_and_renewed_first_and_released_last(self):
        with self.client.resume(FULL_HANDLE) as lease:
            lease.renew()
        self.assertEqual(
            [(body["key"], body["ttl_ms"]) for body in self.sent["acquire"]], [(MARKER_KEY, 30_000)]
        )
        self.assertEqual(self.handles("renew"), [MARKER, FULL_HANDLE] * 2)
        self.assertEqual(self.handles("release"), [FULL_HANDLE, MARKER])

    def test_a_held_marker_leaves_the_lock_alone(self):
        self.script("acquire", (0, 423, {}))
        self.assertRaisesRegex(
            LockHeldError, "'k': the handle is already resumed", self.client.resume, FULL_HANDLE
        )
        self.assertEqual(self.sent["renew"] + self.sent["release"] + self.sent["withdraw"], [])

    def test_a_denied_marker_is_done_without(self):
        denied = {"code": "denied", "error": "the store redis does not permit it to this server"}
        for status, answer in (403, {}), (400, {}), (502, denied):
            self.script("acquire", (0, status, answer))
            self.client.resume(FULL_HANDLE).release()
        self.assertEqual(self.handles("renew") + self.handles("release"), [FULL_HANDLE] * 6)

    def test_an_outage_fails_the_resume_and_withdraws_the_marker(self):
        self.script("acquire", (1, 503, {}), (5, 503, {}))
        self.assertRaises(UnavailableError, self.client.resume, FULL_HANDLE)
        self.assertEqual(len({body["id"] for body in self.sent["acquire"] + self.sent["withdraw"]}), 1)
        self.assertEqual((len(self.sent["withdraw"]), self.sent["renew"]), (1, []))

    def test_a_lost_marker_ends_the_lease(self):
        lease = self.client.resume(FULL_HANDLE)
        self.script("renew", (0, 410, {"reason": "forced"}))
        self.assertRaisesRegex(LockLostError, "'k' is lost, because the marker", lease.renew)

    def test_the_lease_does_not_outlast_its_marker(self):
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
        self.assertEqual(self.handles("release"), [FULL_HANDLE, MARKER])

    async def test_a_cancelled_resume_releases_only_the_marker(self):
        go = threading.Event()
        self.answers["renew"] = lambda _: go.wait(HUNG) and (200, GRANT)
        task = asyncio.create_task(self.client.resume_async(FULL_HANDLE))
        await asyncio.sleep(0)
        task.cancel()
        go.set()
        with self.assertRaises(asyncio.CancelledError):
            await task
        eventually(lambda: self.sent["release"])
        self.assertEqual(self.handles("release"), [MARKER])


class ResumedTwice(unittest.IsolatedAsyncioTestCase):
    async def test_the_second_resume_fails_until_the_first_lease_has_ended(self):
        with MemoryClient(label="first") as client:
            handle = client.mutex("k", ttl=3600, wait=0).acquire().detach()
            first = client.resume(handle)
            with self.assertRaisesRegex(LockHeldError, "already resumed by first.*acquire the lock again"):
                client.resume(handle)
            second = client.resume(first.detach())
            async with await client.resume_async(await second.detach_async()):
                self.assertRaises(LockHeldError, client.resume, handle)
            for _ in range(2):  # The failure leaves no marker.
                self.assertRaises(LockLostError, client.resume, handle)
