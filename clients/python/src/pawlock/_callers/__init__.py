"""Finds out from frames and tasks who holds a lock, to detect deadlocks and skipped exits.

- nesting: a caller waits for the lock of an enclosing with block
- task_leases: a caller blocks the event loop of the task that holds its lock
- exits: a with statement has ended without __exit__
- generators: which task reads the async generator that holds a lock
"""
