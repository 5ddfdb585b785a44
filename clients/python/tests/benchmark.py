"""Prints the figures of BenchmarkAPrivateServer in test/clients: benchmark.py REDIS-URL ROUNDS."""

import json
import statistics
import sys
import time

began = time.perf_counter()

import pawlock  # noqa: E402 - the first lock includes the import

ours = pawlock.Client(sys.argv[1]).mutex("ours")
with ours:
    first = time.perf_counter() - began

import redis  # noqa: E402

theirs = redis.Redis.from_url(sys.argv[1]).lock("theirs", timeout=30)


def rate(lock):
    began = time.perf_counter()
    for _ in range(100):
        with lock:
            pass
    return 100 / (time.perf_counter() - began)


rounds = [(rate(ours), rate(theirs)) for _ in range(1 + int(sys.argv[2]))][1:]
figures = {
    "python-first-ms": first * 1000,
    "pawlock/s": statistics.median(a for a, _ in rounds),
    "redis-py/s": statistics.median(b for _, b in rounds),
    "of-redis-py": statistics.median(a / b for a, b in rounds),
}
print(json.dumps(figures))
