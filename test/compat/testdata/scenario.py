"""Sends each kind of request that the package has. It may use only what the last release has.

scenario.py URL PROGRAM
"""

import asyncio
import logging
import sys
from concurrent.futures import ThreadPoolExecutor
from unittest import TestCase

from pawlock import Client, LockHeldError, LockLostError, MemoryClient

url, program = sys.argv[1:]
raises = TestCase().assertRaises

with ThreadPoolExecutor() as threads, Client(url, program=program, label="me") as client:
    lock = client.mutex("k", ttl=3600)
    first = lock.acquire()
    with raises(LockHeldError) as held:
        client.mutex("k", wait=0.05).acquire()
    assert held.exception.holder.label == "me"
    assert client.election("k").leader().token == first.token
    with raises(asyncio.TimeoutError):
        asyncio.run(asyncio.wait_for(client.mutex("k").acquire_async(), 0.2))

    waiter = threads.submit(lock.acquire)
    handle = first.detach()
    client.resume(handle).release()
    with waiter.result() as second:
        assert second.token > first.token
    with raises(LockLostError):
        client.resume(handle)

    shares = client.multi(client.semaphore("s", 2), client.read_lock("r"), wait=0)
    with shares.acquire(), shares.acquire(), raises(LockHeldError):
        shares.acquire()
    assert not client.write_lock("r").locked()

    once = client.once("o", 3600)
    with once as lease:
        lease.allow_retry()
    once.acquire().release()
    with raises(LockHeldError):
        once.acquire()

logging.disable()  # The package logs the loss that follows.
with MemoryClient(program=program) as memory, raises(LockLostError), memory.mutex("k"):
    memory.lose("k")
print("done")
