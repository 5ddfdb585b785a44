"""Decisions. They have no clock, thread or I/O, so a test can try all their sequences.

- attempts: what follows each response to an acquire
- multi_wait: how a multi waits
- holdings: when a lease may start beside its client's others
- streak: when a lease hands its grant over to the next caller
- term: when a lease ends
- pace: when a lease is renewed
- job_run: whether the run of a once job counts
- handle: what a handle says
"""
