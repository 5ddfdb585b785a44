"""Many automatic renewals that are due together take few threads."""

import gc
import threading
import unittest
import weakref
from unittest import mock

from stage import GRANT, HUNG, Stage, eventually

from pawlock import Client, Lease, Observer
from pawlock._hold.renewal_limit import RenewalLimit
from pawlock._requests.server import Server
from pawlock._runtime.timers import Timers
from pawlock._transport.link import Link

FIRST_RENEWAL, RETRY = 10, 15  # when they are due, at the latest


class Renewals(Stage):
    def setUp(self):
        super().setUp()
        self.patch("pawlock._runtime.timers.TICK", 0.01)

    def spy(self, owner, name):
        spy = mock.create_autospec(getattr(owner, name), side_effect=getattr(owner, name))
        self.patch(f"{owner.__module__}.{owner.__name__}.{name}", spy)
        return spy


class SlowServer(Renewals):
    """Two threads may renew, and five leases are due. The responses wait for go."""

    def setUp(self):
        super().setUp()
        self.patch("pawlock._hold.renewal_limit.MOST_THREADS", 2)
        self.go = threading.Event()
        self.addCleanup(self.go.set)
        self.answers["renew"] = lambda _: self.go.wait(HUNG) and (200, GRANT)
        self.answers["acquire"] = lambda body: (200, GRANT | {"handle": body["key"]})

        self.leases = {key: self.client.mutex(key).acquire() for key in "abcde"}
        self.limit = self.client._session.keeper().renewal_limit
        self.now = FIRST_RENEWAL
        eventually(lambda: len(self.sent["renew"]) + len(self.limit._waiting) == 5)

    def renewed(self):
        return [body["handle"] for body in self.sent["renew"]]

    def test_the_others_wait_for_a_thread(self):
        self.assertEqual(len(self.renewed()), 2)
        self.go.set()
        eventually(lambda: not self.limit._threads)
        self.assertCountEqual(self.renewed(), "abcde")

    def test_a_lease_that_is_released_meanwhile_is_not_renewed(self):
        released = min(self.leases.keys() - self.renewed())
        self.leases.pop(released).release()
        self.go.set()
        eventually(lambda: not self.limit._threads)
        self.assertCountEqual(self.renewed(), self.leases)

    def test_if_the_threads_hang_each_retry_gets_its_own(self):
        self.now = RETRY
        eventually(lambda: len(self.renewed()) == 2 + 5)
        self.assertCountEqual(self.renewed()[2:], "abcde")
        self.assertFalse(self.limit._waiting)


class PrivateServer(Renewals):
    """So many renewals are in flight that the next ones use the link."""

    def setUp(self):
        super().setUp()
        self.patch("pawlock._hold.renewal_limit.FEW_THREADS", 0)
        self.in_thread = self.spy(RenewalLimit, "run")

    def hold(self, **options):
        client = Client("mem://", **options)
        self.addCleanup(client.close)
        if not client._session.server.link():
            self.skipTest("this system has no link")
        return client, client.mutex(self.id(), ttl=3000).acquire()

    def await_renewal(self, lease):
        """Move the clock until the lease has a later expiry."""
        expires_at = lease._term.expires_at
        self.now = 1000
        eventually(lambda: lease._term.expires_at > expires_at)

    def test_a_renewal_needs_no_thread(self):
        self.await_renewal(self.hold()[1])
        self.in_thread.assert_not_called()

    def test_a_loss_is_reported(self):
        client, lease = self.hold()
        client.force_release(lease.key, client.mutex(lease.key).holders()[0])
        self.now = 1000
        self.assertTrue(lease.lost.wait(HUNG))
        self.in_thread.assert_not_called()

    def test_a_renewal_is_written_even_if_no_other_follows(self):
        self.patch("pawlock._runtime.timers.Timers.has_due", lambda _: True)
        self.await_renewal(self.hold()[1])

    def fail_once(self, response):
        """Fail one renewal on the link, and wait until its retry has succeeded."""
        _, lease = self.hold()
        failed = self.spy(Lease, "_report_renewal")
        with mock.patch.object(Link, "send", lambda _, __, on_response, ___: on_response(response)):
            self.now = 1000
            eventually(lambda: failed.called)
        self.now = 1005
        eventually(lambda: lease._term.expires_at > 3500)

    def test_after_a_failure_of_the_link_the_retry_takes_a_thread(self):
        self.fail_once(None)
        self.in_thread.assert_called_once()

    def test_after_a_failure_of_the_store_the_retry_takes_none(self):
        self.fail_once((503, b"{}"))
        self.in_thread.assert_not_called()

    def test_an_observer_that_may_block_keeps_its_renewals_off_the_link(self):
        on_link = self.spy(Server, "renew_on_link")
        self.await_renewal(self.hold(observer=mock.Mock(spec=Observer))[1])
        on_link.assert_not_called()


class Schedule(unittest.TestCase):
    def setUp(self):
        self.now, self.timers, self.calls = 0, Timers(), []
        for name, value in [("clock.now", lambda: self.now), ("timers.TICK", 0.01)]:
            patch = mock.patch(f"pawlock._runtime.{name}", value)
            self.addCleanup(patch.stop)
            patch.start()

    def set(self, name, at):
        def call():
            self.calls.append(name)

        self.timers.set(call, at)
        self.addCleanup(self.timers.remove, call)
        return call

    def test_calls_come_once_in_order_unless_they_are_moved_or_removed(self):
        self.set("last", 5)
        self.set("first", 2)
        self.timers.set(self.set("moved", 1), 3)
        self.timers.remove(self.set("removed", 4))
        self.now = 5
        eventually(lambda: "last" in self.calls)
        self.assertEqual(self.calls, ["first", "moved", "last"])

    def test_removed_timers_keep_no_memory(self):
        self.set("stays", 1)
        calls = [lambda: None for _ in range(100)]
        for call in calls:
            self.timers.set(call, 3600)
        eventually(lambda: len(self.timers._schedule._heap) == 101)

        removed = weakref.ref(call)
        del call
        while calls:
            self.timers.remove(calls.pop())
        gc.collect()
        self.assertIsNone(removed())
        eventually(lambda: len(self.timers._schedule._heap) <= 2)
