"""A granted lock, until its release.

- held: what Lease and MultiLease share, which is mostly `with lease`
- lease, multi_lease: renewal, loss, release and detach, for one lock and for several
- keeper: a client's waiters, leases and timers, and the order in which close ends them
- holding: a client's leases by key, and the requests that tell which of them the store has lost
- shared_grant: passes a grant from a lease to the next waiter of its client
- renewal_limit: how many threads the automatic renewals take
- lost_event: the type of Lease.lost
- resume_lock: keeps two processes from resuming one handle
"""
