"""Turns a claim or a handle into a lease.

- session: what all locks of one client share
- spec: a lock as an immutable record
- order: one lock in one call. It detects deadlocks, and creates the claims
- claim: sends the requests for one lock, for a thread or a task
- key_place: a claim's place in this process's queue, where it may get a hand-over
- withheld: a grant that waits for the client's earlier holders of its key
- rounds: how a multi waits for several keys
- resume: takes over a detached lease
- outage: logs that acquires keep failing
"""
