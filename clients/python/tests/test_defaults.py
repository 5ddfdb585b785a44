"""A client's defaults for its locks."""

import base64
import math

from stage import Stage

from pawlock import Client, MemoryClient

HANDLE = "pawl1." + base64.urlsafe_b64encode(b'{"k":"k","f":7,"w":1,"c":1,"e":0}').decode()


class Defaults(Stage):
    def setUp(self):
        super().setUp()
        self.client = Client(self.url, ttl=60, wait=3, max_hold=5)
        self.addCleanup(self.client.close)
        self.answers["renew"] = lambda _: (200, {"left_ms": 30_000})

    def test_the_ttl_and_the_wait(self):
        client = self.client
        for name, lock, want in [
            ("no defaults", Client(self.url).mutex("k"), (30, 10)),
            ("a mutex", client.mutex("k"), (60, 3)),
            ("a lock's own options", client.semaphore("k", 2, ttl=90, wait=math.inf), (90, 20)),
            ("a once", client.once("k", 3600), (60, 0)),
            ("an election", client.election("k")._lock, (60, 20)),
            ("a multi", client.multi(client.mutex("k")), (60, 3)),
            ("a multi with a longer wait", client.multi(client.mutex("k"), wait=9), (60, 9)),
            ("a lock's own wait in a multi", client.multi(client.mutex("k", wait=4), wait=9), (60, 4)),
            ("a once in a multi", client.multi(client.once("k", 3600), wait=9), (60, 0)),
        ]:
            with self.subTest(name), lock:
                request = self.sent["acquire"][-1]
                self.assertEqual((request["ttl_ms"] / 1000, request["wait_ms"] / 1000), want)

    def test_the_maximum_hold(self):
        client = self.client
        for name, acquire, want_lost in [
            ("a mutex", client.mutex("k").acquire, True),
            ("a once", client.once("k", 3600).acquire, True),
            ("a resumed lease", lambda: client.resume(HANDLE), True),
            ("a lock without a limit", client.mutex("k", max_hold=math.inf).acquire, False),
            ("a leader", client.election("k")._lock.acquire, False),
        ]:
            with self.subTest(name):
                lease = acquire()
                self.now += 5
                self.assertEqual(lease.lost.is_set(), want_lost)

    def test_an_invalid_default_is_refused_at_once(self):
        for name in "ttl", "wait", "max_hold":
            self.assertRaisesRegex(ValueError, f"^{name} is -1", Client, self.url, **{name: -1})
            self.assertRaisesRegex(ValueError, f"^{name} is '5'", MemoryClient, **{name: "5"})
