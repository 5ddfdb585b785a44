"""Locks and unlocks each of so many keys once: orders.py COUNT. PAWL_URL names the store."""

import sys
import uuid

import pawlock

with pawlock.Client() as client:
    for _ in range(int(sys.argv[1])):
        with client.mutex(f"order/{uuid.uuid4()}"):
            pass
