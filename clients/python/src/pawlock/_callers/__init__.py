"""Finds out from frames and tasks who holds a lock, to detect deadlocks and skipped exits."""
