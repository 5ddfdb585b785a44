"""A load process of make bench-overload: arrivals.py pawl|redis-py REDIS-URL KEY PERMITS WAIT-MS.

It reads and prints calls as clients/node/test/shares-load.mjs does.
"""

import asyncio
import json
import sys
import time

import redis.asyncio
from redis.exceptions import LockError

import pawlock

library, url, key, permits, wait = *sys.argv[1:4], int(sys.argv[4]), int(sys.argv[5]) / 1000


def open_library():
    if library == "pawl":
        client = pawlock.Client(url)
        return lambda: client.semaphore(key, permits, wait=wait)
    client = redis.asyncio.Redis.from_url(url)
    return lambda: client.lock(key, timeout=30, blocking_timeout=wait)


async def play(lock, call, began):
    await asyncio.sleep((began + call["Arrival"] - time.monotonic_ns()) / 1e9)
    try:
        async with lock():
            call["Granted"] = time.monotonic_ns() - began
            await asyncio.sleep(call["Hold"] / 1e9)
            call["Released"] = time.monotonic_ns() - began
    except (pawlock.LockHeldError, LockError):
        pass
    except pawlock.UnavailableError:
        call["BlamedStore"] = True


async def main(calls):
    lock = open_library()
    async with lock():  # connects
        pass
    began = time.monotonic_ns()
    await asyncio.gather(*(play(lock, call, began) for call in calls))
    print(json.dumps(calls))


asyncio.run(main(json.load(sys.stdin)))
