"""Serves crowds of tasks under a limit of 256 files for test/clients: crowd.py URL PREFIX COUNT CASE...

It prints the time and the peak of the memory. It fails if a task fails, or if the files run out.
"""

import asyncio
import json
import os
import resource
import sys
import time

import pawlock

url, prefix, count, *cases = sys.argv[1:]
client = pawlock.Client(url)


def mutex(key, client=client, **options):
    return client.mutex(f"{prefix}/{key}", ttl=3600, **options)


async def use(lock, *inner):
    async with lock:
        if inner:
            await use(*inner)


async def one_key(tasks):
    served = []

    async def job(i):
        async with mutex("one"):
            served.append(i)

    await asyncio.gather(*map(job, tasks))
    assert served == list(tasks), f"got the order {served}"


async def one_key_timed(tasks):
    await asyncio.gather(*(use(mutex("one", wait=3600)) for _ in tasks))


async def beside_hot_keys(tasks):
    """Timed waiters for a few held keys want more long waits than there are. Another key is served."""
    hot = [mutex(f"hot/{i}", wait=3600) for i in range(6)]
    leases = [await lock.acquire_async() for lock in hot]
    waiters = asyncio.gather(*(use(hot[i % len(hot)]) for i in tasks))
    await one_key_timed(range(20))
    await asyncio.gather(waiters, *(lease.release_async() for lease in leases))


async def tries(tasks):
    await asyncio.gather(*(use(mutex(f"free/{i}", wait=0)) for i in tasks))


async def own_clients(tasks):
    clients = [pawlock.Client(url) for _ in tasks]
    await asyncio.gather(*(use(mutex("one", own)) for own in clients))


async def beside_busy_keys(tasks):
    """More keys are busy than may wait in the server. The tasks hold one lock while they ask for another."""
    busy = [mutex(f"busy/{i}") for i in range(100)]
    leases = [await lock.acquire_async() for lock in busy]
    waiters = asyncio.gather(*(use(client.multi(mutex(f"ahead/{i}"), lock)) for i, lock in enumerate(busy)))
    reader = client.read_lock(f"{prefix}/read", ttl=3600)

    def job(i):
        return [
            lambda: use(client.multi(mutex(f"a/{i}"), mutex(f"b/{i}"))),
            lambda: use(client.multi(mutex(f"ring/{i % 7}"), mutex(f"ring/{(i + 1) % 7}"))),
            lambda: use(mutex(f"outer/{i}"), mutex("inner")),
            lambda: use(reader, reader),
        ][i % 4]()

    await asyncio.gather(*map(job, tasks))
    await asyncio.gather(waiters, *(lease.release_async() for lease in leases))


async def main():
    for case in cases:
        crowd = asyncio.create_task(globals()[case](range(int(count))))
        while not crowd.done():
            os.close(os.open(os.devnull, os.O_RDONLY))
            await asyncio.wait([crowd], timeout=0.05)
        await crowd


resource.setrlimit(resource.RLIMIT_NOFILE, (256, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
began = time.perf_counter()
asyncio.run(main())
peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * (1 if sys.platform == "darwin" else 1024)
print(json.dumps({"s": time.perf_counter() - began, "MB": peak / 1e6}))
