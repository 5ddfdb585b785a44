"""A greenlet waits for a lost block, for test/clients: green_rivals.py LIBRARY URL."""

import sys

library, url = sys.argv[1:]
if library == "gevent":
    import gevent.monkey

    gevent.monkey.patch_all()
    spawn, join = gevent.spawn, gevent.Greenlet.get
else:
    import eventlet

    eventlet.monkey_patch()
    spawn, join = eventlet.spawn, eventlet.greenthread.GreenThread.wait


def main():
    import unittest
    from unittest import mock

    import pawlock

    hung, test, client = 120, unittest.TestCase(), pawlock.Client(url, ttl=3600)

    def take(key, old):
        with client.mutex(key, wait=0):
            return old.lost.is_set()

    for key, auto_renew in ("automatic", True), ("manual", False):
        # The clock stands still, so only the end of the block can end the wait.
        with mock.patch("pawlock._runtime.clock.now", lambda: 0), test.assertRaises(pawlock.LockLostError):  # noqa: SIM117
            with client.mutex(key, auto_renew=auto_renew) as old:
                client._session.server.send("release", key, {"handle": old._handle}, hung)  # a loss
                new = spawn(take, key, old)
                test.assertTrue(old.lost.wait(hung))
                test.assertFalse(new.dead)
        test.assertTrue(join(new))


main()
