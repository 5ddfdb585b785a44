"""A release passes its grant to the client's next waiter. The clock stands still, so it stays recent."""

import asyncio
import base64
import json
import math
import threading
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from stage import GRANT, HUNG, Stage, eventually

from pawlock import Client, LockLostError, MemoryClient, Observer, PawlError
from pawlock._hold.shared_grant import SharedGrant
from pawlock._requests import turns
from pawlock._requests.turns import KeyTurn
from pawlock._rules.handle import parse

BLOCK = 4
STREAK, TURN = 0.01, 0.02  # how long they last after a round trip that takes no time
GONE = 410, {"error": "it has expired", "reason": "expired"}


class Interrupt(BaseException):
    """What a signal handler raises."""


def handle_of(token):
    fields = {"k": "k", "g": token, "f": token, "w": 1, "c": 1}
    return "pawl1." + base64.urlsafe_b64encode(json.dumps(fields).encode()).decode().rstrip("=")


def queued():
    homes = [named.copy() for _, named in turns._queues.copy().values()]
    return sum(len(queue.waiting) for named in homes for queue in named.values())


class Streaks(Stage):
    """A store that grants the tokens 100, 200 and so on while go is set, with a block if it is asked for."""

    def setUp(self):
        super().setUp()
        self.patch("pawlock._requests.turns._queues", {})
        self.patch("pawlock._acquire.claim.Claim._withdraw_later")
        self.hope = mock.Mock(return_value=math.inf)  # A hope would count real time.
        self.patch("pawlock._acquire.key_place.hope", self.hope)

        self.go = threading.Event()
        self.may_follow = threading.Event()  # set once a second grant would not be withheld behind the first
        self.tokens = iter(range(100, 10_000, 100))
        self.block = {"block": BLOCK}
        self.answers["acquire"] = self.grant
        self.answers["renew"] = lambda _: (200, {"left_ms": 30_000})

        self.threads = ThreadPoolExecutor(16)
        self.addCleanup(self.threads.shutdown)
        self.addCleanup(self.client.close)  # first, to end the threads' waits
        self.addCleanup(self.go.set)
        self.addCleanup(self.may_follow.set)
        self.lock = self.client.mutex("k")

    def grant(self, body):
        self.go.wait(HUNG)
        if body is not self.sent["acquire"][0]:
            self.may_follow.wait(HUNG)
        token = next(self.tokens)
        block = self.block if body in self.asked_for_block else {}
        return 200, GRANT | {"token": token, "handle": handle_of(token)} | block

    def start(self, lock):
        return asyncio.wrap_future(self.threads.submit(lock.acquire))

    async def release(self, lease):
        lease.release()

    async def queue(self, lock):
        """Start an acquire, and wait until it is queued in this process."""
        before, waiter = queued(), self.start(lock)
        await asyncio.sleep(0)
        eventually(lambda: queued() > before)
        return waiter

    async def streak(self, *locks, first=None):
        """Return a lease that has had to queue, and has the token 200, and the waiters behind it."""
        lone = self.start(first or self.lock)
        await asyncio.sleep(0)
        eventually(lambda: self.sent["acquire"])
        head, *waiters = [await self.queue(lock) for lock in [first or self.lock, *locks]]

        self.go.set()
        await self.release(await self.lease(lone))
        self.may_follow.set()
        lease = await self.lease(head)
        self.sent["release"].clear()
        return lease, *waiters

    async def lease(self, waiter):
        return await asyncio.wait_for(waiter, HUNG)

    def released(self):
        return [parse(body["handle"]).token for body in self.sent["release"]]

    async def assert_acquires_sent(self, count, waiters):
        """Wait until the store has had so many requests, and then end the waits."""
        await asyncio.to_thread(eventually, lambda: len(self.sent["acquire"]) == count)
        self.client.close()
        for error in await asyncio.gather(*waiters, return_exceptions=True):
            self.assertIsInstance(error, PawlError)

    async def assert_asks_the_store(self, waiter):
        self.assertEqual((await self.lease(waiter)).token, 300)


class Threads(Streaks):
    async def test_waiters_get_the_blocks_tokens_in_order_and_only_the_last_sends_a_release(self):
        lease, *waiters = await self.streak(*[self.lock] * BLOCK)
        tokens = []
        for waiter in waiters:
            await self.release(lease)
            lease = await self.lease(waiter)
            tokens.append(lease.token)
        self.assertEqual(tokens, [201, 202, 203, 300])
        self.assertEqual((len(self.sent["acquire"]), self.released()), (3, [200]))

    async def test_only_a_caller_with_company_asks_for_a_block(self):
        await self.streak()
        self.assertEqual(self.asked_for_block, self.sent["acquire"][1:])

    async def test_a_second_release_leaves_the_heirs_lock_alone(self):
        giver, waiter = await self.streak(self.lock)
        await self.release(giver)
        await self.release(giver)
        (await self.lease(waiter)).check()
        self.assertEqual(self.released(), [])

    async def test_an_heir_keeps_the_expiry_and_has_its_own_max_hold(self):
        self.script("renew", *[(0, 503, {})] * 1000)
        giver, bounded, unbounded = await self.streak(self.client.mutex("k", max_hold=0.004), self.lock)
        self.now = 0.005
        await self.release(giver)
        heir = await self.lease(bounded)
        self.now = 0.008
        await self.release(heir)  # It would raise after max_hold.

        heir = await self.lease(unbounded)
        self.now = 28.999
        heir.check()
        self.now = 29
        self.assertRaises(LockLostError, heir.check)

    async def test_an_old_grant_is_released(self):
        giver, waiter = await self.streak(self.lock)
        self.now = STREAK
        await self.release(giver)
        await self.assert_asks_the_store(waiter)
        self.assertEqual(self.released(), [200])

    async def test_behind_a_long_hold_the_next_waiter_queues_in_the_store(self):
        _, waiter = await self.streak(self.lock)
        self.go.clear()
        self.now = TURN
        await self.assert_acquires_sent(3, [waiter])

    async def test_a_renewed_grant_is_released(self):
        giver, waiter = await self.streak(self.lock)
        giver.renew()
        await self.release(giver)
        await self.assert_asks_the_store(waiter)

    async def test_a_lost_lease_is_not_handed_over(self):
        giver, waiter = await self.streak(self.lock, first=self.client.mutex("k", max_hold=0.001))
        self.now = 0.002
        with self.assertRaises(LockLostError):
            await self.release(giver)
        await self.assert_asks_the_store(waiter)

    async def test_the_lease_of_an_acquire_that_was_given_up_is_not_handed_over(self):
        giver, waiter = await self.streak(self.lock)
        giver.allow_retry()
        await self.release(giver)
        await self.assert_asks_the_store(waiter)

    async def test_the_handle_of_an_heir_has_its_token(self):
        giver, waiter = await self.streak(self.lock)
        await self.release(giver)
        handle = (await self.lease(waiter)).detach()
        fields = json.loads(base64.urlsafe_b64decode(handle.removeprefix("pawl1.") + "=="))
        self.assertEqual((fields["g"], fields["f"]), (200, 201))

    async def test_the_observer_hears_of_the_release_before_the_heir_wakes(self):
        events, wake = [], KeyTurn.wake
        observer = mock.Mock(spec=Observer)
        observer.released.side_effect = lambda lease, *_: events.append(lease.token)
        with Client(self.url, observer=observer) as client:
            giver, waiter = await self.streak(client.mutex("k"), first=client.mutex("k"))
            with mock.patch.object(KeyTurn, "wake", lambda turn: (events.append("wake"), wake(turn))):
                await self.release(giver)
            self.assertEqual((await self.lease(waiter)).token, 201)
            self.assertEqual(events, [100, 200, "wake"])

    async def test_a_timed_waiter_gets_a_hand_over_while_it_hopes(self):
        timed = self.client.mutex("k", wait=HUNG)
        giver, waiter = await self.streak(timed, first=timed)
        await self.release(giver)
        self.assertEqual((await self.lease(waiter)).token, 201)
        self.assertEqual(self.hope.call_args_list, [mock.call(HUNG, 2), mock.call(HUNG, 3)])

    async def test_after_their_hope_timed_waiters_ask_together(self):
        self.hope.return_value = 0.001
        timed = self.client.mutex("k", wait=2 * HUNG)
        await self.assert_acquires_sent(3, [self.start(timed) for _ in range(3)])

    async def test_without_blocks_timed_waiters_no_longer_hope(self):
        self.block = {}
        (giver,) = await self.streak()
        await self.release(giver)
        self.go.clear()
        timed = self.client.mutex("k", wait=2 * HUNG)
        await self.assert_acquires_sent(2 + 2, [self.start(timed) for _ in range(2)])

    async def test_close_releases_a_grant_whose_heir_is_still_asleep(self):
        giver, waiter = await self.streak(self.lock)
        with mock.patch.object(SharedGrant, "wake_heir"):
            await self.release(giver)
        self.client.close()
        with self.assertRaisesRegex(PawlError, "closed"):
            await self.lease(waiter)
        self.assertEqual((set(self.released()), self.sent["withdraw"]), ({200}, []))

    async def test_an_heir_that_wakes_too_late_releases_the_grant_and_asks_the_store(self):
        giver, waiter = await self.streak(self.lock)
        with mock.patch.object(SharedGrant, "wake_heir"):
            await self.release(giver)
        self.now = 25
        await self.assert_asks_the_store(waiter)
        self.assertEqual(self.released(), [200])

    # One client has one holder.

    async def test_an_heir_is_a_rival_of_a_later_grant(self):
        giver, waiter = await self.streak(self.lock)
        await self.release(giver)
        heir = await self.lease(waiter)
        self.assertEqual(self.sent["renew"], [])

        self.script("renew", (0, *GONE))
        await self.lease(self.start(self.client.mutex("k", wait=0)))
        self.assertTrue(heir.lost.is_set())

    async def heir_beside_a_later_grant(self, renewal):
        """The store loses the grant during a hand-over, and grants a try. Return the heir's lease."""
        giver, waiter = await self.streak(self.lock)
        with mock.patch.object(SharedGrant, "wake_heir"):
            await self.release(giver)
        later = await self.lease(self.start(self.client.mutex("k", wait=0)))

        def answer(body):
            if body["handle"] == handle_of(200):
                return renewal
            later.release()
            return GONE

        self.answers["renew"] = answer
        self.now = TURN
        return await self.lease(waiter)

    async def test_an_heir_waits_for_a_later_grant_and_starts_over_if_its_own_is_lost(self):
        self.assertEqual((await self.heir_beside_a_later_grant(GONE)).token, 400)

    async def test_an_heir_that_starts_over_after_a_failure_releases_its_grant(self):
        self.assertEqual((await self.heir_beside_a_later_grant((503, {}))).token, 400)
        self.assertIn(200, self.released())


class Tasks(Threads):
    def start(self, lock):
        return asyncio.create_task(lock.acquire_async())

    async def release(self, lease):
        await lease.release_async()

    async def test_a_cancelled_waiter_is_skipped(self):
        giver, cancelled, waiter = await self.streak(self.lock, self.lock)
        cancelled.cancel()
        giver.release()  # before the task has seen its cancellation
        self.assertEqual((await self.lease(waiter)).token, 201)

    async def test_an_heir_that_is_cancelled_before_it_wakes_releases_the_grant(self):
        giver, cancelled, waiter = await self.streak(self.lock, self.lock)
        self.go.clear()
        with mock.patch.object(SharedGrant, "wake_heir"):
            giver.release()
        cancelled.cancel()
        await asyncio.wait([cancelled])
        eventually(self.released)
        self.assertEqual((self.released(), self.sent["withdraw"]), ([200], []))
        self.go.set()
        await self.assert_asks_the_store(waiter)


class Signals(Streaks):
    async def test_an_interrupted_giver_leaves_the_heirs_lock_alone_and_the_timer_wakes_the_heir(self):
        giver, waiter = await self.streak(self.lock)
        bequeath = KeyTurn.bequeath

        def interrupt(*args):
            bequeath(*args)
            raise Interrupt

        with (
            mock.patch.object(KeyTurn, "bequeath", interrupt),
            mock.patch.object(SharedGrant, "wake_heir", side_effect=Interrupt),
        ):
            self.assertRaises(Interrupt, giver.release)
        self.now = TURN
        self.assertEqual(((await self.lease(waiter)).token, self.released()), (201, []))

    async def test_an_interrupted_heir_releases_the_grant(self):
        (giver,) = await self.streak()

        def hand_over_and_interrupt(*_):
            giver.release()
            raise Interrupt

        with mock.patch("pawlock._runtime.ctrl_c.wait", hand_over_and_interrupt):
            self.assertRaises(Interrupt, lambda: self.lock.acquire())
        self.assertEqual((self.released(), self.sent["withdraw"]), ([200], []))


class Exceptions(Streaks):
    async def assert_no_heir(self, lock):
        giver, waiter = await self.streak(lock)
        await self.release(giver)
        held = await self.lease(waiter)
        self.assertEqual(held.token if hasattr(held, "token") else held["k"].token, 300)
        self.assertEqual(len(self.asked_for_block), 1)

    async def test_a_lock_can_turn_them_off(self):
        await self.assert_no_heir(self.client.mutex("k", handover=False))

    async def test_manual_renewal_gets_none(self):
        await self.assert_no_heir(self.client.write_lock("k", auto_renew=False))

    async def test_a_semaphore_gets_none(self):
        await self.assert_no_heir(self.client.semaphore("k", 2))

    async def test_a_multi_gets_none(self):
        await self.assert_no_heir(self.client.multi(self.lock))

    async def test_a_leader_gets_none(self):
        await self.assert_no_heir(self.client.election("k")._lock)

    async def test_another_ttl_gets_none(self):
        giver, waiter = await self.streak(self.client.mutex("k", ttl=20))
        giver.release()
        await self.assert_asks_the_store(waiter)

    async def test_another_client_gets_none(self):
        with Client(self.url) as other:
            giver, waiter = await self.streak(other.mutex("k"))
            giver.release()
            await self.assert_asks_the_store(waiter)

    async def test_a_client_can_turn_them_off_and_its_lock_on_again(self):
        with Client(self.url, handover=False) as client:
            on = client.write_lock("k", handover=True)
            giver, heir, waiter = await self.streak(on, client.mutex("k"), first=on)
            giver.release()
            heir = await self.lease(heir)
            self.assertEqual(heir.token, 201)
            heir.release()
            await self.assert_asks_the_store(waiter)

    def test_the_switch_must_be_a_bool(self):
        self.assertRaisesRegex(TypeError, "^handover is 1", Client, self.url, handover=1)
        self.assertRaisesRegex(TypeError, "^handover of 'k' is 1", self.client.mutex, "k", handover=1)


class PrivateServer(Stage):
    """Tasks use the link here, and a real server reserves the blocks."""

    async def heirs(self, client):
        """Let 20 tasks take turns. Return how many had a token that the store does not list."""
        lock, tokens = client.mutex("k", ttl=3600), []

        async def use():
            async with lock as lease:
                tokens.append(lease.token)
                (holder,) = await lock.holders_async()
                return holder.token != lease.token

        # The first task may ask before the others have queued, and so without a block.
        heirs = await asyncio.wait_for(asyncio.gather(*(use() for _ in range(20))), HUNG)
        self.assertEqual(tokens, sorted(set(tokens)))
        self.assertFalse(await lock.locked_async())
        return sum(heirs)

    async def test_a_grant_serves_sixteen_tasks(self):
        with Client("mem://") as client:
            self.assertIn(await self.heirs(client), (15 + 2, 15 + 3))

    async def test_a_memory_client_hands_nothing_over(self):
        with MemoryClient() as client:
            self.assertEqual(await self.heirs(client), 0)
