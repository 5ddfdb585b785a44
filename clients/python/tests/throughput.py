"""A load process of make bench-throughput: throughput.py asyncio|threads pawl|redis-py REDIS-URL CALLERS.

For each line of its input, it locks new keys for that many milliseconds, and prints the number of locks.
"""

import asyncio
import functools
import importlib
import itertools
import sys
import time
from concurrent.futures import ThreadPoolExecutor

mode, library, url, callers = *sys.argv[1:4], int(sys.argv[4])
keys = itertools.count()


def open_library():
    """Import only the library that is measured, because the other would add to the memory."""
    if library == "pawl":
        return importlib.import_module("pawlock").Client(url).mutex
    redis = importlib.import_module("redis.asyncio" if mode == "asyncio" else "redis")
    return functools.partial(redis.Redis.from_url(url).lock, timeout=30)


def deadlines():
    return (time.monotonic() + int(line) / 1000 for line in sys.stdin)


def run_threads(lock):
    def lock_until(end):
        locks = 0
        while time.monotonic() < end:
            with lock(f"order/{next(keys)}"):
                locks += 1
        return locks

    with ThreadPoolExecutor(callers) as pool:
        for end in deadlines():
            print(sum(pool.map(lock_until, [end] * callers)), flush=True)


async def run_tasks(lock):
    async def lock_until(end):
        locks = 0
        while time.monotonic() < end:
            async with lock(f"order/{next(keys)}"):
                locks += 1
        return locks

    for end in deadlines():
        print(sum(await asyncio.gather(*map(lock_until, [end] * callers))), flush=True)


if mode == "asyncio":
    asyncio.run(run_tasks(open_library()))
else:
    run_threads(open_library())
