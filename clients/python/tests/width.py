"""Times each kind of lock while many others are held: width.py URL HELD.

It prints lines of a figure and its unit.
"""

import asyncio
import resource
import sys
import time
from contextlib import contextmanager

from pawlock import Client

ROUNDS = 500
client = Client(sys.argv[1], ttl=600)
KINDS = {
    "mutex": client.mutex,
    "semaphore": lambda key: client.semaphore(key, 5),
    "read": client.read_lock,
    "write": client.write_lock,
    "once": lambda key: client.once(key, 60),
    "multi": lambda key: client.multi(client.mutex(f"{key}/a"), client.mutex(f"{key}/b")),
}


@contextmanager
def timed(unit, scale=1):
    began = time.perf_counter()
    yield
    print((time.perf_counter() - began) * scale, unit)


def cycle(name, lock):
    for i in range(ROUNDS):
        lock(f"{name}/{i}").acquire().release()


def time_each_kind():
    for name, lock in KINDS.items():
        with timed(f"ms/{name}", 1000 / ROUNDS):
            cycle(name, lock)


async def for_each(call, items):
    """Run 200 calls at a time, because each task beyond the request caps needs a thread."""
    results = []
    for first in range(0, len(items), 200):
        results += await asyncio.gather(*map(call, items[first : first + 200]))
    return results


async def main():
    with timed("s/acquire-all"):
        leases = await for_each(lambda i: client.mutex(f"held/{i}").acquire_async(), range(int(sys.argv[2])))
    await asyncio.to_thread(time_each_kind)
    with timed("s/release-all"):
        await for_each(lambda lease: lease.release_async(), leases)


cycle("warm-up", client.mutex)
asyncio.run(main())
print(resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1000, "MB")
client.close()
