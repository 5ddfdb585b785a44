"""One client has one holder: a grant waits for the leases that the store may have lost."""

import asyncio
import base64
import contextlib
import gc
import json
import os
import threading
import weakref
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from stage import GRANT, HUNG, Stage, eventually

from pawlock import (
    Client,
    LockHeldError,
    LockLostError,
    MemoryClient,
    Observer,
    PawlError,
    UnavailableError,
)
from pawlock._acquire.withheld import Withheld
from pawlock._hold.holding import ClientHoldings

DOWN = 503, {}


def handle_of(capacity=1):
    fields = {"k": "k", "f": 99, "w": 1, "c": capacity}
    return "pawl1." + base64.urlsafe_b64encode(json.dumps(fields).encode()).decode().rstrip("=")


class Forgetful(Stage):
    """A store that grants everything, with the handles "1", "2" and so on, and can lose them."""

    def setUp(self):
        super().setUp()
        self.patch("pawlock._acquire.claim.Claim._withdraw_later")
        self.patch("pawlock._runtime.timers.TICK", 0.01)
        self.tokens = {}  # by handle
        self.renewals = {}  # the responses that are no success, by handle
        self.answers["acquire"] = self.grant
        self.answers["renew"] = lambda body: self.renewals.get(body["handle"], (200, {"left_ms": 30_000}))
        self.answers["lock"] = self.list_holders
        self.granting = threading.Lock()

        self.threads = ThreadPoolExecutor(32)
        self.addCleanup(self.threads.shutdown)
        self.addCleanup(self.client.close)  # first, to end the threads' waits
        self.lock = self.client.mutex("k")

        self.steps = []  # what the waits were told to do
        decide = ClientHoldings.next

        def note_step(*args):
            self.steps.append(step := decide(*args))
            return step

        self.patch("pawlock._hold.holding.ClientHoldings.next", note_step)

    def grant(self, _):
        with self.granting:
            handle = str(len(self.tokens) + 1)
            self.tokens[handle] = int(handle)
        return 200, GRANT | {"token": int(handle), "handle": handle}

    def list_holders(self, _):
        held = [token for handle, token in self.tokens.items() if handle not in self.renewals]
        return 200, {"holders": [{"token": token} for token in held]}

    def lose(self, handle, reason="expired"):
        self.renewals[handle] = 410, {"error": f"it was {reason}", "reason": reason}

    def lost_block(self, lock=None):
        """Return the lease of an open block. The store has lost it, which the client does not know."""
        lease = (lock or self.lock).acquire().__enter__()
        self.addCleanup(self.leave, lease)
        self.lose(str(lease.token))
        return lease

    def leave(self, lease):
        with contextlib.suppress(LockLostError):
            lease.release()

    def handles(self, op):
        return [body["handle"] for body in self.sent[op]]

    def assert_waits(self):
        """Return when a withheld grant has looked at its rivals again, and keeps waiting."""
        seen = len(self.steps)
        eventually(lambda: len(self.steps) > seen + 1 or None in self.steps[max(seen - 1, 0) :])
        self.assertEqual(getattr(self.steps[-1], "do", None), "sleep")

    def start_behind(self, old, call):
        """Start call, and return its future when it has told old, and waits for that block."""
        seen = len(self.steps)
        new = self.threads.submit(call)
        eventually(lambda: (old.lost.is_set() and self.steps[seen:]) or new.done())
        self.assertFalse(new.done())
        self.assert_waits()
        return new

    def assert_nothing_listed(self):
        holdings = self.client._session.keeper().holdings
        self.assertEqual((holdings._listed._by_key, holdings._holdings), ({}, {}))


class LostRival(Forgetful):
    def test_leases_that_fit_cost_no_request(self):
        for lock, count in (
            (self.lock, 1),
            (self.client.read_lock("k"), 5),
            (self.client.semaphore("k", 2), 2),
        ):
            for lease in [lock.acquire() for _ in range(count)]:
                lease.release()
        self.assertEqual((self.sent["renew"], self.steps), ([], []))
        self.assert_nothing_listed()

    def test_each_kind_of_caller_waits_for_the_lost_block(self):
        client = self.client
        for name, (held, call) in {
            "mutex": (self.lock, self.lock.acquire),
            "try": (self.lock, client.mutex("k", wait=0).acquire),
            "reader": (self.lock, client.read_lock("k").acquire),
            "writer": (client.read_lock("k"), self.lock.acquire),
            "once": (client.once("k", 60), client.once("k", 60).acquire),
            "multi": (self.lock, client.multi(client.mutex("a"), self.lock).acquire),
            "election": (self.lock, lambda: client.election("k").run(lambda lease: lease)),
            "task": (self.lock, lambda: asyncio.run(self.lock.acquire_async())),
            "resume": (self.lock, lambda: client.resume(handle_of())),
            "resume_async": (self.lock, lambda: asyncio.run(client.resume_async(handle_of()))),
        }.items():
            with self.subTest(name):
                old = self.lost_block(held)
                new = self.start_behind(old, call)
                self.assertRaisesRegex(LockLostError, "it was expired", old.release)
                new.result(HUNG).release()
                self.assert_nothing_listed()

    def test_a_hung_block_is_awaited_for_its_margin(self):
        new = self.start_behind(self.lost_block(), self.lock.acquire)
        self.now = 0.99
        self.assert_waits()
        self.now = 1
        new.result(HUNG).check()

    def test_a_multi_that_takes_its_keys_in_order_waits_for_one_margin(self):
        locks = [self.client.mutex(key, wait=0) for key in "abc"]
        old = [self.lost_block(lock) for lock in locks]
        ask = ClientHoldings.ask_soon
        with mock.patch.object(ClientHoldings, "ask_soon", autospec=True, side_effect=ask) as asked:
            new = self.start_behind(old[0], self.client.multi(*locks).acquire)
        self.assertEqual({entry.key for call in asked.call_args_list for entry in call.args[1:]}, set("abc"))
        eventually(lambda: all(lease.lost.is_set() for lease in old))
        self.now = 1
        new.result(HUNG).check()

    def test_a_block_that_was_told_earlier_is_awaited_too(self):
        old = self.lost_block()
        self.assertRaises(LockLostError, old.renew)
        self.start_behind(old, self.lock.acquire)

    def test_a_forced_block_gets_the_reason_and_is_not_awaited(self):
        old = self.lost_block()
        self.lose("1", "forced")
        self.lock.acquire()
        self.assertRaisesRegex(LockLostError, "it was forced", old.check)

    def test_a_lease_outside_a_block_is_told_and_not_awaited(self):
        old = self.lock.acquire()
        self.lose("1")
        self.lock.acquire()
        self.assertRaises(LockLostError, old.check)

    def test_an_expired_block_is_no_rival(self):
        old = self.lost_block(self.client.mutex("k", auto_renew=False))
        self.now = 29
        self.assertRaises(LockLostError, old.check)
        self.lock.acquire()
        self.assertEqual(self.steps, [])

    def test_the_other_permits_of_a_semaphore_stay_valid(self):
        pair = self.client.semaphore("k", 2)
        healthy, lost = pair.acquire(), pair.acquire()
        self.lose("2")
        pair.acquire()
        self.assertEqual([healthy.lost.is_set(), lost.lost.is_set()], [False, True])

    def test_a_resumed_permit_fits_beside_another(self):
        self.client.semaphore("k", 2).acquire()
        self.client.resume(handle_of(capacity=2))
        self.assertEqual(self.steps, [])

    def test_a_lease_whose_release_was_interrupted_blocks_nobody(self):
        old = self.lock.acquire()
        with mock.patch.object(ClientHoldings, "remove", side_effect=KeyboardInterrupt):
            self.assertRaises(KeyboardInterrupt, old.release)
        self.lock.acquire()
        self.assertEqual(self.handles("renew"), ["2"])

    def test_a_released_lease_is_freed_without_the_garbage_collector(self):
        gc.disable()
        self.addCleanup(gc.enable)
        lease = self.lock.acquire()
        lease.release()
        freed = weakref.ref(lease)
        del lease
        eventually(lambda: freed() is None)

    def test_the_stranger_of_a_memory_client_is_no_rival(self):
        with MemoryClient() as client:
            lock = client.mutex("k", ttl=3600)
            old = lock.acquire()
            client.force_release("k", lock.holders()[0])
            client.occupy("k")
            old.check()
            client.lose("k")
            lock.acquire()
        self.assertEqual(self.steps, [])


class Asking(Forgetful):
    def test_a_failed_request_is_repeated_after_a_second(self):
        old = self.lock.acquire()
        self.lose("1")
        self.script("renew", (0, *DOWN))
        self.patch("pawlock._rules.pace.Pace.failed")  # The lease itself must not retry.
        new = self.threads.submit(self.lock.acquire)
        eventually(lambda: self.sent["renew"] or new.done())
        self.assertFalse(new.done())
        self.assert_waits()
        self.now = 1
        new.result(HUNG)
        self.assertRaises(LockLostError, old.check)

    def test_new_leases_share_a_request_but_not_one_from_before_their_grant(self):
        old, readers = self.lock.acquire(), self.client.read_lock("k")
        arrived, may_respond, respond = threading.Event(), threading.Event(), self.answers["renew"]

        def respond_late(body):
            response = respond(body)
            if body["handle"] == "1":
                arrived.set()
                may_respond.wait(HUNG)
            return response

        self.answers["renew"] = respond_late
        self.addCleanup(may_respond.set)
        first = self.threads.submit(readers.acquire)
        self.assertTrue(arrived.wait(HUNG))
        self.lose("1")
        second = self.threads.submit(lambda: (readers.acquire(), old.lost.is_set()))
        eventually(lambda: "2" in self.handles("renew"))
        self.assert_waits()
        self.assertEqual(self.handles("renew").count("1"), 1)

        may_respond.set()
        first.result(HUNG)
        self.assertTrue(second.result(HUNG)[1])

    def test_a_manual_lease_is_not_extended(self):
        old = self.client.mutex("k", auto_renew=False).acquire()
        self.lock.acquire()
        old.check()
        self.assertEqual(self.handles("renew"), ["2"])

    def test_one_look_up_answers_for_all_manual_rivals(self):
        permits, looked = self.client.semaphore("k", 20, auto_renew=False), []
        leases = [permits.acquire() for _ in range(20)]
        self.answers["lock"] = lambda path: looked.append(path) or self.list_holders(path)
        self.lose("7", "forced")
        permits.acquire()
        self.assertEqual((len(looked), self.handles("renew")), (1, ["7", "21"]))
        self.assertEqual([lease.token for lease in leases if lease.lost.is_set()], [7])

    def test_a_look_up_from_before_the_grant_confirms_nothing(self):
        old, readers = self.client.mutex("k", auto_renew=False).acquire(), self.client.read_lock("k")
        looked, may_respond = [], threading.Event()

        def respond_late(path):
            looked.append(response := self.list_holders(path))
            may_respond.wait(HUNG)
            return response

        self.answers["lock"] = respond_late
        self.addCleanup(may_respond.set)
        first = self.threads.submit(readers.acquire)
        eventually(lambda: looked or first.done())
        self.assertFalse(first.done())
        self.lose("1")
        second = self.threads.submit(lambda: (readers.acquire(), old.lost.is_set()))
        eventually(lambda: "2" in self.handles("renew"))
        self.assert_waits()
        self.assertEqual(len(looked), 1)

        may_respond.set()
        self.assertTrue(second.result(HUNG)[1])

    def test_a_look_up_that_hangs_is_repeated_after_a_second(self):
        self.client.mutex("k", auto_renew=False).acquire()
        looked, may_respond = [], threading.Event()

        def hang_once(path):
            looked.append(path)
            if len(looked) == 1:
                may_respond.wait(2 * HUNG)
            return self.list_holders(path)

        self.answers["lock"] = hang_once
        self.addCleanup(may_respond.set)
        new = self.threads.submit(self.lock.acquire)
        eventually(lambda: looked or new.done())
        self.now = 1
        new.result(HUNG).check()
        self.assertEqual(len(looked), 2)

    def test_taking_all_permits_again_renews_each_lost_one_once(self):
        permits = self.client.semaphore("k", 10)
        for lease in [permits.acquire() for _ in range(10)]:
            self.lose(str(lease.token))
        for _ in range(10):
            permits.acquire()
        self.assertEqual(sorted(map(int, self.handles("renew"))), list(range(1, 12)))

    def test_a_failed_look_up_extends_nothing(self):
        self.client.mutex("k", auto_renew=False).acquire()
        looked = []
        self.answers["lock"] = lambda path: looked.append(path) or DOWN
        new = self.threads.submit(self.lock.acquire)
        eventually(lambda: looked or new.done())
        self.assertFalse(new.done())
        self.assert_waits()
        self.now = 1
        eventually(lambda: len(looked) == 2)
        self.assertEqual(self.sent["renew"], [])

    def test_a_missing_manual_lease_gets_the_reason(self):
        old = self.client.mutex("k", auto_renew=False).acquire()
        self.lose("1", "forced")
        self.lock.acquire()
        self.assertRaisesRegex(LockLostError, "it was forced", old.check)

    def test_a_token_that_was_issued_again_confirms_nothing(self):
        old = self.client.mutex("k", auto_renew=False).acquire()
        self.lose("1")
        self.tokens["again"] = 1
        self.script("acquire", (0, 200, GRANT | {"token": 1, "handle": "again"}))
        self.lock.acquire()
        self.assertRaises(LockLostError, old.check)

    def test_the_wait_ends_against_a_stub_that_grants_everything(self):
        for name, look_up in {"no route": (404, {}), "no holder": (200, {"holders": []})}.items():
            self.answers["lock"] = lambda _, response=look_up: response
            locks = [self.client.mutex(name, wait=HUNG, auto_renew=i % 2 == 0) for i in range(6)]
            with self.subTest(name):
                for lease in list(self.threads.map(lambda lock: lock.acquire(), locks, timeout=HUNG)):
                    lease.check()

    def test_a_stub_with_one_handle_needs_no_renewal(self):
        self.answers["acquire"] = lambda _: (200, GRANT)
        self.lock.acquire()
        self.lock.acquire()
        self.assertEqual(self.sent["renew"], [])


class TheNewGrant(Forgetful):
    def behind_a_silent_rival(self, call):
        self.client.mutex("k", auto_renew=False).acquire()
        self.answers["lock"] = lambda _: DOWN
        new = self.threads.submit(call)
        eventually(lambda: self.steps or new.done())
        return new

    def test_a_try_is_refused_after_five_seconds_and_keeps_its_period(self):
        new = self.behind_a_silent_rival(self.client.once("k", 60).acquire)
        self.now = 4.9
        self.assert_waits()
        self.now = 5
        error = new.exception(HUNG)
        self.assertEqual((type(error), error.key, error.holder.token), (LockHeldError, "k", 1))
        self.assertEqual(self.sent["release"], [{"handle": "2", "retry": True}])

    def test_a_waiter_is_refused_when_its_wait_is_over_and_is_no_rival_then(self):
        old = self.lost_block()
        new = self.start_behind(old, self.client.mutex("k", wait=0.5).acquire)
        self.now = 0.5
        self.assertIsInstance(new.exception(HUNG), LockHeldError)
        self.leave(old)
        self.assert_nothing_listed()

    def test_a_refused_resume_leaves_the_lock_to_its_handle(self):
        new = self.behind_a_silent_rival(lambda: self.client.resume(handle_of()))
        self.now = 5
        self.assertRaisesRegex(LockHeldError, "resume 'k': held by an earlier lease", new.result, HUNG)
        self.assertEqual(self.sent["release"], [])

    def test_it_is_kept_alive_and_its_max_hold_begins_with_its_lease(self):
        new = self.behind_a_silent_rival(self.client.mutex("k", max_hold=5, auto_renew=False).acquire)
        self.now = 10
        eventually(lambda: self.sent["renew"])
        self.assert_waits()
        self.now = 29  # The rival expires.
        lease = new.result(HUNG)
        self.now = 33.9
        lease.check()
        self.assertEqual(lease.token, 2)
        self.now = 34
        self.assertRaisesRegex(LockLostError, "max_hold", lease.check)

    def test_a_late_response_does_not_revive_it(self):
        old = self.lost_block()
        new = self.start_behind(old, self.lock.acquire)
        self.script("renew", (29, 200, GRANT))
        self.leave(old)
        self.assertEqual(new.result(HUNG).token, 3)

    def test_if_it_is_the_lost_one_the_caller_starts_over_unobserved(self):
        observer = mock.Mock(spec=Observer)
        with Client(self.url, observer=observer) as client:
            healthy = client.mutex("k").acquire()
            self.lose("2")
            self.script("acquire", (0, *self.grant(None)), (0, 423, {}))
            self.assertRaises(LockHeldError, client.mutex("k", wait=0).acquire)
            healthy.check()
            self.assertEqual((observer.acquired.call_count, observer.lost.call_count), (1, 0))
            self.assertEqual(len({body["id"] for body in self.sent["acquire"]}), 3)

    def test_a_resume_fails_if_it_is_the_lost_one(self):
        old = self.lost_block()
        new = self.start_behind(old, lambda: self.client.resume(handle_of()))
        self.lose(handle_of())
        self.leave(old)
        self.assertRaisesRegex(LockLostError, "no longer held", new.result, HUNG)
        self.assert_nothing_listed()

    def test_a_try_fails_if_its_renewal_does(self):
        self.lock.acquire()
        self.renewals["2"] = DOWN
        self.assertRaises(UnavailableError, self.client.once("k", 60).acquire)
        self.assertEqual(self.sent["release"], [{"handle": "2", "retry": True}])

    def test_a_waiter_repeats_its_claim_if_its_renewal_fails(self):
        self.lock.acquire()
        self.renewals["2"] = DOWN
        self.lock.acquire()
        _, second, third = (body["id"] for body in self.sent["acquire"])
        self.assertEqual((second, self.sent["release"]), (third, []))

    def test_close_withdraws_it(self):
        old = self.lost_block()
        new = self.start_behind(old, self.lock.acquire)
        self.client.close()
        self.assertRaisesRegex(PawlError, "the client is closed", new.result, HUNG)
        self.assertEqual(self.sent["withdraw"][0]["id"], self.sent["acquire"][1]["id"])

    def test_close_ends_a_resume(self):
        new = self.start_behind(self.lost_block(), lambda: self.client.resume(handle_of()))
        self.client.close()
        self.assertRaisesRegex(PawlError, "resume 'k': the client is closed", new.result, HUNG)

    def test_an_interrupt_withdraws_it(self):
        old = self.lost_block()
        with mock.patch("pawlock._requests.turns.Abort.wait", side_effect=KeyboardInterrupt):
            self.assertRaises(KeyboardInterrupt, self.lock.acquire)
            self.assertRaises(KeyboardInterrupt, self.client.resume, handle_of())
        self.assertEqual(len(self.sent["withdraw"]), 1)
        self.leave(old)
        self.assert_nothing_listed()

    def test_a_forked_child_leaves_it_to_the_parent(self):
        self.lost_block()
        with contextlib.ExitStack() as fork:

            def become_child(*_):
                fork.enter_context(mock.patch("pawlock._acquire.withheld.os", getpid=os.getppid))

            with mock.patch("pawlock._requests.turns.Abort.wait", become_child):
                self.assertRaisesRegex(PawlError, "belongs to process", self.lock.acquire)
        self.assertEqual(self.sent["withdraw"] + self.sent["release"], [])

    async def test_a_cancellation_ends_the_wait_and_gives_it_back(self):
        old, ended, outwait = self.lost_block(), [], Withheld.outwait

        def note_end(*args):
            try:
                return outwait(*args)
            finally:
                ended.append(True)

        for call in self.lock.acquire_async, lambda: self.client.resume_async(handle_of()):
            with mock.patch.object(Withheld, "outwait", note_end):
                task = asyncio.create_task(call())
                await asyncio.to_thread(self.assert_waits)
                task.cancel()
                await asyncio.wait([task])
            self.assertTrue(task.cancelled())
            eventually(lambda: ended)
            ended.clear()

        eventually(lambda: self.sent["withdraw"])
        self.assertEqual(self.sent["release"], [])
        self.leave(old)
        self.assert_nothing_listed()
