package etcd

import (
	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
)

// The IDs of the checks.
const (
	etcdVersion = "ETCD-VERSION"
	etcdMembers = "ETCD-MEMBERS"
	etcdHealth  = "ETCD-HEALTH"
	etcdACL     = "ETCD-ACL"
	etcdLease   = "ETCD-LEASE"
	etcdSpace   = "ETCD-SPACE"
)

func checks() []doctor.Check {
	return []doctor.Check{
		{ID: etcdVersion, What: "this version keeps leases when the leader changes", Text: `
When the leader changes, etcd before 3.4.38, 3.5.23 and 3.6.5 may confirm a revoked lease, or revoke a renewed one. An etcdctl or concurrency.Mutex lock
can then have two holders. pawl's holders don't rely on renewed leases. 3.5.0 to 3.5.2 can also lose data, so pawl rejects them. Debian 12 ships 3.4.23.

Upgrade the members one at a time, starting with the latest release of the same series.`},

		{ID: etcdMembers, What: "the cluster tolerates a member failure, and the URL lists all members", Text: `
Locks need a majority of the members, so three members tolerate one failure, and five tolerate two. An even number is no better than one member fewer.

    etcdctl member list
    etcdctl member add NAME --peer-urls=http://HOST:2380

List all members in the URL, so that pawl can try another if one does not respond: etcd://h1,h2,h3. The check fails if the hosts belong to two clusters.`},

		{ID: etcdHealth, What: "every member in the URL responds", Text: `
Locks work as long as a majority of the members responds. A request takes longer if it goes to an unresponsive member first.

    etcdctl endpoint health --cluster`},

		{ID: etcdACL, What: "the user can read and write the lock keys", Text: `
The URL's path is the key prefix: etcd://user@host/locks/ stores locks under locks/. Without a path there is no prefix, as with etcdctl lock, so the user
needs access to all keys.

    etcdctl role add locker
    etcdctl role grant-permission locker readwrite --prefix=true locks/
    etcdctl user grant-role USER locker

This check writes nothing: it has the servers authorise a transaction that can never be applied.`},

		{ID: etcdLease, What: "the servers grant leases as short as the TTL", Text: `
A lock is attached to an etcd lease, which lasts a whole number of seconds, and at least 1.5 election timeouts: 2 s by default. etcd raises a shorter TTL
to that minimum, so waiters wait longer after a holder dies. A new leader restarts the TTL of every lease.

Use a longer --ttl, or give the servers a shorter --election-timeout if their network is fast. The doctor requests a lease only with --probe.`},

		{ID: etcdSpace, What: "there is space for new keys", Text: `
When etcd exceeds its storage quota, it raises an alarm and rejects writes. Locks can't be acquired or renewed, so held locks expire.

    etcdctl endpoint status --write-out=table --cluster
    etcdctl compact REVISION
    etcdctl defrag --cluster
    etcdctl alarm disarm

To prevent it from happening again, start the members with --auto-compaction-retention=1h.`},
	}
}
