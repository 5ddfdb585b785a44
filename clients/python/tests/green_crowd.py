"""Lets greenlets queue while threading is not patched, for test/clients: green_crowd.py LIBRARY URL KEY."""

import importlib
import sys
import threading

name, url, key = sys.argv[1:]
library = importlib.import_module(name)
if name == "gevent":
    importlib.import_module("gevent.monkey").patch_all(thread=False)
else:
    library.monkey_patch(thread=False)
pawlock, tokens = importlib.import_module("pawlock"), set()


def crowd():
    lock = pawlock.Client(url).mutex(key, ttl=3600)

    def take():
        with lock as lease:
            tokens.add(lease.token)

    for waiter in [library.spawn(take) for _ in range(20)]:
        waiter.get() if name == "gevent" else waiter.wait()


threads = [threading.Thread(target=crowd) for _ in range(2)]
for thread in threads:
    thread.start()
for thread in threads:
    thread.join()
print(len(tokens), "turns")
