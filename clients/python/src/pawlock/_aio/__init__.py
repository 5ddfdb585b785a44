"""Lets an asyncio task wait for an acquire or a release.

The package has one implementation, which blocks. Threads read the responses and renew the leases, so a
blocked event loop keeps its locks.

- tasks: what a task awaits, and how a loss cancels it
- calls: brings a thread's result to the event loop
- threadless: sends the usual requests without a worker thread
"""
