"""Release requests, forced releases and the fields of errors. The program pawl must be in PATH."""

import os
import pickle
import unittest
import uuid

from stage import HUNG, Stage

import pawlock
from pawlock import Client, LockHeldError, LockLostError, MemoryClient, UnavailableError


class OnAMemoryClient(unittest.IsolatedAsyncioTestCase):
    def new_client(self):
        return MemoryClient(label="ann")

    def setUp(self):
        self.client = self.new_client()
        self.addCleanup(self.client.close)
        self.key = uuid.uuid4().hex
        self.lock = self.client.mutex(self.key, ttl=3600, wait=0)

    def test_each_holder_hears_a_request_and_keeps_its_lock(self):
        self.client.ask_release(self.key)  # A free key is no error.
        slots = self.client.semaphore(self.key, 2, ttl=3600)
        with slots.acquire() as first, slots.acquire() as second:
            self.client.ask_release(self.key, "a rebuild")
            for lease in (first, second):
                lease.renew()
                self.assertTrue(lease.noticed.wait(HUNG))
                self.assertEqual((lease.notice.by, lease.notice.why), ("ann", "a rebuild"))

    def test_a_request_that_would_erase_an_unheard_one_is_refused(self):
        leases = [self.client.semaphore(self.key, 20, ttl=3600).acquire() for _ in range(20)]
        with self.assertRaisesRegex(pawlock.PawlError, "4 of 20 holders got no request") as refused:
            self.client.ask_release(self.key, "a rebuild")
        self.assertIs(type(refused.exception), pawlock.PawlError)  # An UnavailableError would be retried.
        self.assertEqual(refused.exception.key, self.key)

        for lease in leases:
            lease.renew()
        self.assertEqual(sum(lease.noticed.is_set() for lease in leases), 16)

    def test_a_forced_release_hits_only_the_named_holder(self):
        lease = self.lock.acquire()
        [holder] = self.lock.holders()
        self.assertTrue(self.client.force_release(self.key, holder, "it hangs"))
        with self.lock as successor:
            self.assertFalse(self.client.force_release(self.key, holder))
            successor.renew()
        with self.assertRaisesRegex(LockLostError, r"forced by ann \(it hangs\)") as lost:
            lease.renew()
        self.assertEqual(lost.exception.key, self.key)

    async def test_the_holder_of_an_error_can_be_asked_and_forced(self):
        await self.lock.acquire_async()
        with self.assertRaises(LockHeldError) as held:
            await self.lock.acquire_async()
        self.assertEqual(held.exception.key, self.key)
        await self.client.ask_release_async(self.key)
        self.assertTrue(await self.client.force_release_async(self.key, held.exception.holder))
        self.assertFalse(await self.lock.locked_async())

    def test_a_holder_must_come_from_the_store(self):
        self.assertRaisesRegex(TypeError, "lock.holders", self.client.force_release, self.key, "ann")

    def test_the_errors_of_a_multi_name_their_key(self):
        both = self.client.multi(self.client.mutex("0" + self.key, ttl=3600), self.lock, wait=0)
        with self.lock, self.assertRaises(LockHeldError) as held:
            both.acquire()
        self.assertEqual(pickle.loads(pickle.dumps(held.exception)).key, self.key)

        with self.assertRaises(LockLostError) as lost, both:
            self.client.force_release(self.key, self.lock.holders()[0])
        self.assertEqual(lost.exception.key, self.key)

    def test_a_deadlock_names_its_key(self):
        with self.lock, self.assertRaises(pawlock.DeadlockError) as deadlock:
            self.client.mutex(self.key).acquire()
        self.assertEqual(deadlock.exception.key, self.key)
        self.assertEqual(deadlock.exception.holder.label, "ann")
        self.assertNotIsInstance(deadlock.exception, LockHeldError)  # A retry loop would repeat it forever.

    def test_the_longest_reason_arrives(self):
        with self.lock as lease:
            self.client.ask_release(self.key, "é" * 256)
            lease.renew()
            self.assertEqual(lease.notice.why, "é" * 256)

    def test_a_released_handle_is_not_called_expired(self):
        handle = self.lock.acquire().detach()
        self.client.resume(handle).release()
        with self.assertRaisesRegex(LockLostError, "no longer held") as lost:
            self.client.resume(handle)
        self.assertEqual(lost.exception.key, self.key)

    def test_a_ttl_that_the_store_rejects_is_a_value_error(self):
        for ttl in (0.01, 1e9):
            self.assertRaisesRegex(ValueError, "ttl", self.client.mutex(self.key, ttl=ttl).acquire)


if url := os.environ.get("PAWL_TEST_SERVER"):

    class OnASharedServer(OnAMemoryClient):
        def new_client(self):
            return Client(url, label="ann")


class Mistakes(Stage):
    def test_a_missing_key_and_an_overlong_reason_fail_without_a_request(self):
        self.patch("pawlock._requests.server.Server.send", side_effect=AssertionError)
        for key, why, want in [
            ("", "", "key is '': pass the key"),
            (None, "", "key is None: pass the key"),
            ("k", "é" * 257, "why has 514 bytes: at most 512"),
        ]:
            for call, *holder in (self.client.ask_release,), (self.client.force_release, None):
                with self.subTest(want), self.assertRaisesRegex(ValueError, want) as raised:
                    call(key, *holder, why)
                self.assertIsInstance(raised.exception, pawlock.PawlError)


class InAPause(Stage):
    def test_the_error_has_the_time_that_is_left(self):
        pause = {"code": "not_done", "paused_ms": 30_500, "retry_after_ms": 30_500}
        self.answers["acquire"] = lambda _: (503, pause)
        with self.assertRaises(UnavailableError) as paused:
            self.client.mutex("k", wait=0).acquire()
        self.assertEqual((paused.exception.key, paused.exception.retry_after), ("k", 30.5))
