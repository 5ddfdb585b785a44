"""A process of the ticket shop in make bench-shop: shop.py pawl|redis-py REDIS-URL BUYERS.

For each line of its input, it sells for that many milliseconds, and prints the sales, the timeouts and the
longest wait. Each buyer is a thread.
"""

import importlib
import random
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

library, url, buyers = *sys.argv[1:3], int(sys.argv[3])
SEATS, MOST_SEATS, WORK, WAIT = 40, 4, 0.01, 3


def open_pawl():
    pawlock = importlib.import_module("pawlock")
    client = pawlock.Client(url)

    def acquire(held, keys):
        held.enter_context(client.multi(*map(client.mutex, keys), wait=WAIT))

    return acquire, pawlock.LockHeldError


def open_redis_py():
    """redis-py has no lock on several keys, so a buyer takes them in order."""
    redis = importlib.import_module("redis")
    client = redis.Redis.from_url(url)

    def acquire(held, keys):
        end = time.monotonic() + WAIT
        for key in keys:
            held.enter_context(client.lock(key, timeout=30, blocking_timeout=max(end - time.monotonic(), 0)))

    return acquire, redis.exceptions.LockError


acquire, timeout_error = open_pawl() if library == "pawl" else open_redis_py()


def buy_until(end):
    sales = timeouts = longest_wait = 0
    while (began := time.monotonic()) < end:
        count = random.randint(1, MOST_SEATS)
        first = random.randint(0, SEATS - count)
        with ExitStack() as held:
            try:
                acquire(held, [f"seat/{seat}" for seat in range(first, first + count)])
            except timeout_error:
                timeouts += 1
                continue
            finally:
                longest_wait = max(longest_wait, time.monotonic() - began)
            sales += time.monotonic() < end
            time.sleep(WORK)
    return sales, timeouts, longest_wait


with ThreadPoolExecutor(buyers) as pool:
    for line in sys.stdin:
        ends = [time.monotonic() + int(line) / 1000] * buyers
        sales, timeouts, waits = zip(*pool.map(buy_until, ends), strict=True)
        print(sum(sales), sum(timeouts), max(waits) * 1000, flush=True)
