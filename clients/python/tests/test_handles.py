"""Handles while the server fails or is slow. test/clients passes them to Go and the program."""

import base64

from stage import GRANT, Stage

from pawlock import LockLostError, UnavailableError

HANDLE = "pawl1." + base64.urlsafe_b64encode(b'{"k":"k","f":7,"w":1,"c":1}').decode()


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
