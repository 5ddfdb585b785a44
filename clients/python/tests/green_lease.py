"""Uses each public member of Lease in a patched process, for test/clients: green_lease.py LIBRARY URL."""

import sys

library, url = sys.argv[1:]
if library == "gevent":
    import gevent.monkey

    gevent.monkey.patch_all()
else:
    import eventlet

    eventlet.monkey_patch()


def main():
    import asyncio
    import json
    import pickle
    import sqlite3
    import unittest
    import urllib.request

    import pawlock

    hung, test, client, used = 120, unittest.TestCase(), pawlock.Client(url), set()

    class Recorded:
        """A lease that notes which of its members the test has used."""

        def __init__(self, lease):
            self.lease = lease

        def __getattr__(self, name):
            used.add(name)
            return getattr(self.lease, name)

    class AsyncCursor:
        def __init__(self, cursor):
            self.cursor, self.connection = cursor, cursor.connection

        async def execute(self, *args):
            self.cursor.execute(*args)

        async def fetchone(self):
            return self.cursor.fetchone()

        async def fetchall(self):
            return self.cursor.fetchall()

    def post(route, **body):
        data, headers = json.dumps(body).encode(), {"Content-Type": "application/json"}
        urllib.request.urlopen(urllib.request.Request(f"{url}/v1/{route}", data, headers)).close()

    def check_event(event, want):
        test.assertEqual([event.wait(hung if want else 0.01), event.is_set()], [want, want])
        if hasattr(event, "ready"):  # gevent's aliases
            test.assertEqual([event.ready(), event.isSet()], [want, want])
        for text in str(event), repr(event):
            test.assertIn(": set" if want else ": unset", text)
        test.assertRaises(TypeError, pickle.dumps, event)

    db = sqlite3.connect(":memory:")
    db.execute(pawlock.fence_table("sqlite"))

    def check_mark(lease):
        test.assertIn(lease.token, db.execute("SELECT * FROM pawl_fence").fetchone())

    with client.mutex("asked", ttl=12) as held:  # A native thread renews it, and sets the event.
        lease = Recorded(held)
        check_event(lease.noticed, False)
        post("ask", key=lease.key, why="deploy")
        check_event(lease.noticed, True)
        test.assertEqual(lease.notice.why, "deploy")
    check_event(lease.lost, False)

    lock = client.once("job", every=3600, ttl=600, wait=0)
    lease = Recorded(lock.acquire())
    lease.allow_retry()
    lease.release()
    lease = Recorded(lock.acquire())
    post("ask", key="job", why="deploy")
    lease.renew()
    check_event(lease.noticed, True)
    lease.noticed.clear()
    check_event(lease.noticed, False)

    lock = client.mutex("data", ttl=600, wait=0)
    lease = Recorded(lock.acquire())
    lease.fence(db.cursor(), "sqlite")
    check_mark(lease)
    client.resume(lease.detach()).release()

    async def in_a_task():
        lease = Recorded(await lock.acquire_async())
        await lease.renew_async()
        await lease.fence_async(AsyncCursor(db.cursor()), "sqlite")
        check_mark(lease)
        await Recorded(client.resume(await lease.detach_async())).release_async()
        async with await lock.acquire_async():
            test.assertTrue(lock.locked())

    asyncio.run(in_a_task())
    test.assertFalse(lock.locked())

    leases = client.multi(lock).acquire()
    check_event(leases.lost, False)
    client.close()
    lease = Recorded(leases["data"])
    check_event(lease.lost, True)
    check_event(leases.lost, True)
    test.assertRaises(pawlock.LockLostError, lease.check)

    test.assertEqual(used, {name for name in dir(held) if not name.startswith("_")})


main()
