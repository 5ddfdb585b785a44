"""Renews a lock after each step and then hangs, for test/clients: heartbeat.py LIBRARY URL KEY."""

import importlib
import sys
import threading
import time

library, url, key = sys.argv[1:]
if library == "gevent":
    importlib.import_module("gevent.monkey").patch_all()
elif library == "eventlet":
    importlib.import_module("eventlet").monkey_patch()
pawlock = importlib.import_module("pawlock")
client, TTL = pawlock.Client(url), 12


def report():
    time.sleep(0.1)
    print("others run", flush=True)


with client.mutex(key, ttl=3600, auto_renew=False) as lease:
    print("ready for a frozen store", flush=True)
    input()
    reporter = threading.Thread(target=report)
    reporter.start()
    while True:
        try:
            lease.renew()
            break
        except pawlock.UnavailableError:
            pass
    reporter.join()

lease = client.mutex(key, ttl=TTL, auto_renew=False).acquire()
end = time.monotonic() + TTL
while time.monotonic() < end:
    time.sleep(0.5)
    lease.renew()
with client.mutex(key, ttl=3600):
    print("told first:", lease.lost.is_set(), flush=True)
