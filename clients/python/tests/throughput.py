"""A load process of make bench-throughput: throughput.py asyncio|threads pawl|redis-py REDIS-URL CALLERS.

For each line of its input, it locks new keys for that many milliseconds, and prints the number of locks.
If the line also has a key, it holds that key for 1 ms each time, and prints the longest wait too.
WAIT_SECONDS is pawl's wait limit.
"""

import asyncio
import functools
import importlib
import itertools
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor

mode, library, url, callers = *sys.argv[1:4], int(sys.argv[4])
keys = itertools.count()


def open_library():
    """Import only the library that is measured, because the other would add to the memory."""
    if library == "pawl":
        wait = float(os.environ.get("WAIT_SECONDS", "inf"))
        return importlib.import_module("pawlock").Client(url, wait=wait).mutex
    redis = importlib.import_module("redis.asyncio" if mode == "asyncio" else "redis")
    return functools.partial(redis.Redis.from_url(url).lock, timeout=30)


def orders():
    for line in sys.stdin:
        ms, _, key = line.strip().partition(" ")
        yield time.monotonic() + int(ms) / 1000, key


def report(waits_by_caller):
    waits = list(itertools.chain(*waits_by_caller))
    print(len(waits), max(waits, default=0) * 1000, flush=True)


def run_threads(lock):
    def lock_until(end, key):
        waits = []
        while (began := time.monotonic()) < end:
            with lock(key or f"order/{next(keys)}"):
                waits.append(time.monotonic() - began)
                if key:
                    time.sleep(0.001)
        return waits

    with ThreadPoolExecutor(callers) as pool:
        for end, key in orders():
            report(pool.map(lock_until, [end] * callers, [key] * callers))


async def run_tasks(lock):
    async def lock_until(end, key):
        waits = []
        while (began := time.monotonic()) < end:
            async with lock(key or f"order/{next(keys)}"):
                waits.append(time.monotonic() - began)
                if key:
                    await asyncio.sleep(0.001)
        return waits

    for end, key in orders():
        report(await asyncio.gather(*map(lock_until, [end] * callers, [key] * callers)))


if mode == "asyncio":
    asyncio.run(run_tasks(open_library()))
else:
    run_threads(open_library())
