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
Releases before 3.4.38, 3.5.23 and 3.6.5 may confirm a lease that has been revoked, or revoke one that has been renewed, when the leader changes. Then two can hold
a lock of etcdctl or concurrency.Mutex. Holders of pawl rely on no renewed lease. 3.5.0 to 3.5.2 can also lose data, so pawl refuses them. Debian 12 has 3.4.23.

Upgrade the members one after the other, to the latest release of the same series first.`},

		{ID: etcdMembers, What: "one member may fail, and the URL names all members", Text: `
Locks need a majority of the members. Of three one may be lost, of five two; an even number is no better than one less.

    etcdctl member list
    etcdctl member add NAME --peer-urls=http://HOST:2380

The URL should name all members, as pawl asks another one if one is silent: etcd://h1,h2,h3. The check fails if the hosts are of two clusters.`},

		{ID: etcdHealth, What: "each member that the URL names answers", Text: `
Locks work while a majority of the members answers. A request that meets a silent one takes longer.

    etcdctl endpoint health --cluster`},

		{ID: etcdACL, What: "the user may read and write the keys of locks", Text: `
Locks are in the keys that begin with the path of the URL: etcd://user@host/locks/ keeps them in locks/. Without a path that is all keys, as etcdctl lock
has it.

    etcdctl role add locker
    etcdctl role grant-permission locker readwrite --prefix=true locks/
    etcdctl user grant-role USER locker

Nothing is written for this check: the servers judge a transaction that can never be carried out.`},

		{ID: etcdLease, What: "the servers grant leases as short as the TTL", Text: `
A lock hangs on a lease, which lasts whole seconds, and no less than one and a half election timeouts: 2 s by default. A shorter TTL is
raised to that, so that others wait longer for a holder that has died. A new leader begins all leases anew.

Use a longer --ttl, or give the servers a shorter --election-timeout if their network is fast. Only --probe asks for a lease.`},

		{ID: etcdSpace, What: "there is room for new keys", Text: `
Once its space is used up, etcd raises an alarm and takes no writes: locks can be neither taken nor renewed, so those that are held end.

    etcdctl endpoint status --write-out=table --cluster
    etcdctl compact REVISION
    etcdctl defrag --cluster
    etcdctl alarm disarm

To keep it from coming back start the members with --auto-compaction-retention=1h.`},
	}
}
