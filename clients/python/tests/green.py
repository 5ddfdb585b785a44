"""Holds locks under gevent or eventlet for test/clients: green.py LIBRARY STORE PROGRAM HTTPS-URL CA KEY."""

import sys

library, store, program, url, ca, key = sys.argv[1:]
if library == "gevent":
    import gevent.monkey

    gevent.monkey.patch_all()
    spawn, join = gevent.spawn, gevent.Greenlet.get
else:
    import eventlet

    eventlet.monkey_patch()
    spawn, join = eventlet.spawn, eventlet.greenthread.GreenThread.wait


def main():
    import ctypes
    import os
    import ssl
    import threading
    import time

    import pawlock

    native_thread = threading.get_native_id()

    class Observer(pawlock.Observer):
        def renewed(self, lease, took, left):
            print("observed a renewal in a greenlet:", threading.get_native_id() == native_thread, flush=True)

        def lost(self, lease, reason, error):
            print("observed a loss in a greenlet:", threading.get_native_id() == native_thread, flush=True)

    private = pawlock.Client(store, program=program, observer=Observer())
    shared = pawlock.Client(url, ssl_context=ssl.create_default_context(cafile=ca))
    with private.mutex(key + "/private", ttl=9), shared.mutex(key + "/shared", ttl=9):
        print("in a call of C", flush=True)
        ctypes.CDLL(None).read(0, ctypes.create_string_buffer(1), 1)
        print("in a busy loop", flush=True)
        while not os.path.exists(program + ".enough"):
            sum(range(10_000))

    def take():
        with shared.mutex(key + "/turns", ttl=3600) as lease:
            time.sleep(0.01)
            return lease.token

    print(len({join(waiter) for waiter in [spawn(take) for _ in range(3)]}), "turns", flush=True)

    lease = private.mutex(key + "/lost", max_hold=0.2).acquire()
    other = spawn(
        lambda: time.sleep(0.01) or private.mutex(key + "/other", max_hold=0.2).acquire().lost.wait()
    )
    print("told:", lease.lost.wait(), join(other), flush=True)
    time.sleep(0.1)  # The greenlet that logs has a shorter sleep, so it wakes first.


main()
