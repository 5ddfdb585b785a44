package etcd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/etcd"
)

// etcd examines a cluster.
func (e *exam) etcd(ctx context.Context) error {
	client, err := e.connect()
	if err != nil {
		return err
	}
	e.Owned = append(e.Owned, client)
	key := e.URL.Path + "pawl-doctor"
	ask := func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, 10*doctor.Patience)
		defer cancel()
		// Send the request through pawl's backend, because its errors explain why a connection failed.
		_, err := etcd.New(client, &etcd.Options{Prefix: e.URL.Path}).Inspect(ctx, "pawl-doctor", driver.Query{Limit: 1, AllowStale: true})
		return err
	}
	if err := ask(ctx); err != nil && !errors.Is(err, rpctypes.ErrPermissionDenied) {
		return err
	}
	if e.twoClusters(ctx, client) {
		return nil
	}
	e.etcdRights(ctx, client, key)
	seen := e.etcdServers(ctx, client)
	members := e.etcdMembers(ctx, client, seen)
	e.leases(ctx, client)
	e.Timed(ctx, func(ctx context.Context) error {
		if err := ask(ctx); !errors.Is(err, rpctypes.ErrPermissionDenied) {
			return err
		}
		return nil
	})
	e.etcdGuarantees(members, e.hasOldMember())
	return nil
}

// etcdRights checks that the user may read and write lock keys. It sends a transaction whose write
// never runs, because no key has the revision -1. etcd still checks the permissions for both branches.
func (e *exam) etcdRights(ctx context.Context, client *clientv3.Client, key string) {
	ctx, cancel := context.WithTimeout(ctx, 5*doctor.Patience)
	defer cancel()
	_, err := client.Txn(ctx).
		If(clientv3.Compare(clientv3.CreateRevision(key), "=", -1)).
		Then(clientv3.OpPut(key, "")).
		Else(clientv3.OpGet(key)).Commit()
	switch {
	case errors.Is(err, rpctypes.ErrPermissionDenied):
		e.Found(etcdACL, doctor.Fail, "", e.etcdctl("role", "grant-permission", "ROLE", "readwrite", "--prefix=true", e.URL.Path),
			"the user lacks permission to read and write all keys with the prefix %s", plain.Quote(e.URL.Path))
	case err != nil:
		e.Found(etcdACL, doctor.Unknown, "", "", "can't check the user's permissions: %v", err)
	default:
		e.Found(etcdACL, doctor.Pass, "", "", "the user can read and write the lock keys")
	}
}

// etcdServers examines each member that the URL names, and returns the IDs of those that respond.
func (e *exam) etcdServers(ctx context.Context, client *clientv3.Client) (seen []uint64) {
	e.Report.Servers = len(client.Endpoints())
	for i, endpoint := range client.Endpoints() {
		name := ""
		if len(e.URL.Hosts) > 1 {
			name = e.URL.Hosts[i].Addr()
		}
		ctx, cancel := context.WithTimeout(ctx, 5*doctor.Patience)
		status, err := client.Status(ctx, endpoint)
		cancel()
		if errors.Is(err, rpctypes.ErrPermissionDenied) {
			e.Found(etcdVersion, doctor.Unknown, name, "run the doctor as a user with the root role", "can't check the version: permission denied")
			e.Found(etcdSpace, doctor.Unknown, name, "", "can't check the database size: permission denied")
			continue
		}
		if err != nil {
			e.Found(etcdHealth, doctor.Warn, name, "start the member, or remove it from the URL", "a member does not respond")
			e.Found(etcdVersion, doctor.Unknown, name, "start the member", "the version of a member that does not respond is unknown")
			continue
		}
		if status.Leader == 0 {
			e.Found(etcdHealth, doctor.Fail, name, "start the other members", "a member has no leader: there is no majority")
		} else {
			e.Found(etcdHealth, doctor.Pass, name, "", "the member responds and has a leader")
		}
		e.Report.Kind = "etcd " + status.Version
		e.etcdVersion(name, status.Version)
		e.etcdSpace(name, status)
		seen = append(seen, status.Header.GetMemberId())
	}
	return seen
}

// unlistedMember checks the version of a member that the URL does not name, because it can become the leader.
func (e *exam) unlistedMember(ctx context.Context, client *clientv3.Client, id uint64, name string, urls []string) {
	for _, url := range urls {
		_, addr, _ := strings.Cut(url, "://") // its scheme must not turn TLS off
		if status, err := client.Status(ctx, addr); err == nil && status.Header.GetMemberId() == id {
			e.Report.Servers++
			e.etcdVersion(addr, status.Version)
			return
		}
	}
	e.Found(etcdVersion, doctor.Unknown, name, "start the member, and list it in the URL", "the version of a member that can't be reached is unknown")
}

// hasOldMember reports whether a member has bugs that cost locks when the leader changes.
func (e *exam) hasOldMember() doctor.Answer {
	switch {
	case e.Failed(etcdVersion):
		return doctor.Yes
	case e.Has(etcdVersion, doctor.Unknown), e.Has(etcdMembers, doctor.Unknown):
		return doctor.Unsure
	}
	return doctor.No
}

// soundEtcd maps a minor version of etcd to its first patch release that is safe for locks. When the
// leader changes, older patch releases may revoke a lease that was renewed, or confirm one that was
// revoked. Minor versions after those listed don't have these bugs.
var soundEtcd = map[string]int{"3.4": 38, "3.5": 23, "3.6": 5}

func (e *exam) etcdVersion(server, version string) {
	var major, minor, patch int
	if _, err := fmt.Sscanf(version, "%d.%d.%d", &major, &minor, &patch); err != nil {
		e.Found(etcdVersion, doctor.Unknown, server, "", "unrecognised version %s", plain.Quote(version))
		return
	}
	series := fmt.Sprintf("%d.%d", major, minor)
	least, listed := soundEtcd[series]
	switch {
	case major < 3, major == 3 && minor < 4:
		e.Found(etcdVersion, doctor.Fail, server, "upgrade to etcd 3.5.23, 3.6.5 or later", "etcd %s is too old", version)
	case listed && patch < least:
		e.Found(etcdVersion, doctor.Fail, server, fmt.Sprintf("upgrade to etcd %s.%d or later", series, least),
			"etcd %s may revoke a lease that was renewed, or confirm one that was revoked, when its leader changes", version)
	default:
		e.Found(etcdVersion, doctor.Pass, server, "", "etcd %s", version)
	}
}

// defaultQuota is the storage quota that is assumed if a server does not report its own.
const defaultQuota = 2 << 30

func (e *exam) etcdSpace(server string, s *clientv3.StatusResponse) {
	alarms := strings.Join(slices.DeleteFunc(slices.Clone(s.Errors), func(a string) bool { return a == rpctypes.ErrNoLeader.Error() }), ", ")
	switch quota := s.DbSizeQuota; {
	case strings.Contains(alarms, "NOSPACE"):
		do := e.etcdctl("compact", "--physical", fmt.Sprint(s.Header.GetRevision())) + "; " + e.etcdctl("defrag") + " && " + e.etcdctl("alarm", "disarm")
		e.Found(etcdSpace, doctor.Fail, server, do, "the storage quota is exhausted (%s): locks are rejected", doctor.Size(s.DbSize))
	case alarms != "":
		e.Found(etcdSpace, doctor.Fail, server, e.etcdctl("alarm", "list"), "the member has raised an alarm: %s", alarms)
	case quota > 0 && s.DbSize > quota*8/10:
		e.Found(etcdSpace, doctor.Warn, server, "raise --quota-backend-bytes, or run "+e.etcdctl("defrag"), "%s of %s are used", doctor.Size(s.DbSize), doctor.Size(quota))
	case quota <= 0 && s.DbSize > defaultQuota*8/10:
		e.Found(etcdSpace, doctor.Warn, server, "start the members with --auto-compaction-retention=1h, and run "+e.etcdctl("defrag"),
			"%s are used, and the quota is %s unless you have raised it", doctor.Size(s.DbSize), doctor.Size(defaultQuota))
	default:
		e.Found(etcdSpace, doctor.Pass, server, "", "%s are used", doctor.Size(s.DbSize))
	}
}

// etcdMembers checks the cluster's membership, and returns the number of voting members, or 0 if they
// can't be listed.
func (e *exam) etcdMembers(ctx context.Context, client *clientv3.Client, seen []uint64) (voters int) {
	ctx, cancel := context.WithTimeout(ctx, 5*doctor.Patience)
	defer cancel()
	list, err := client.MemberList(ctx)
	if err != nil {
		e.Found(etcdMembers, doctor.Unknown, "", "", "can't list the members: %v", err)
		return 0
	}
	for _, m := range list.Members {
		if m.IsLearner {
			continue
		}
		voters++
		if !slices.Contains(seen, m.ID) && e.hasOldMember() == doctor.No {
			e.unlistedMember(ctx, client, m.ID, m.Name, m.ClientURLs)
		}
	}
	switch named := len(e.URL.Hosts); {
	case voters < 3:
		e.Found(etcdMembers, doctor.Warn, "", "add members until there are three", "only %s: a single failure stops clients from acquiring and renewing locks", plain.Count(voters, "member", "members"))
	case voters%2 == 0:
		e.Found(etcdMembers, doctor.Warn, "", "add a member, or remove one", "%d members tolerate no more failures than %d", voters, voters-1)
	case named < voters:
		e.Found(etcdMembers, doctor.Warn, "", "list all members in the URL", "the URL lists only %d of %d members, so locks depend on the listed ones", named, voters)
	default:
		e.Found(etcdMembers, doctor.Pass, "", "", "%d members, of which %d can fail", voters, (voters-1)/2)
	}
	return voters
}

// defaultLease is etcd's minimum lease duration with the default election timeout. etcd rounds a
// shorter lease up to its minimum.
const defaultLease = 2 * time.Second

// leases compares the TTL with etcd's minimum lease. etcd reveals the minimum only when it grants a
// lease, so without --probe the default is assumed.
func (e *exam) leases(ctx context.Context, client *clientv3.Client) {
	least, how := defaultLease, "unless the election timeout was changed; --probe checks it"
	if e.Probe {
		ctx, cancel := context.WithTimeout(ctx, 5*doctor.Patience)
		defer cancel()
		lease, err := client.Grant(ctx, 1)
		if err != nil {
			e.Found(etcdLease, doctor.Fail, "", "", "can't create a lease: %v", err)
			return
		}
		_, _ = client.Revoke(ctx, lease.ID) // if this fails, the lease expires within seconds
		least, how = time.Duration(lease.TTL)*time.Second, "according to the server"
	}
	switch {
	case e.TTL < defaultLease:
		e.Found(etcdLease, doctor.Fail, "", "use --ttl 2s or longer", "a TTL of %v is rejected: leases last whole seconds, and at least 2s", e.TTL)
	case e.TTL < least:
		e.Found(etcdLease, doctor.Warn, "", "give the servers a shorter --election-timeout, or use --ttl "+least.String(), "the servers raise a TTL of %v to %v, so waiters wait that long if the holder dies", e.TTL, least)
	default:
		e.Found(etcdLease, doctor.Pass, "", "", "the shortest lease is %v, %s", least, how)
	}
}

func (e *exam) etcdGuarantees(members int, old doctor.Answer) {
	table := [4]doctor.Guarantee{
		{Fault: doctor.ClockJump, Exclusion: doctor.Holds("leases expire by a monotonic clock"), Fencing: doctor.Holds("a token is a revision"), Liveness: doctor.Holds("")},
		{Fault: doctor.Restart, Exclusion: doctor.Holds("a majority has each grant on disk"), Fencing: doctor.Holds(""), Liveness: doctor.Holds("when a majority is back")},
		{Fault: doctor.Failover, Exclusion: doctor.Holds("a majority has each grant"), Fencing: doctor.Holds(""), Liveness: doctor.Holds("after an election")},
		{Fault: doctor.Partition, Exclusion: doctor.Holds("a minority can't grant locks"), Fencing: doctor.Holds(""), Liveness: doctor.Holds("for clients that reach the majority")},
	}
	majority := doctor.Holds("a majority of the members decides")
	switch {
	case members == 0:
		majority = doctor.Cell{Answer: doctor.Unsure, Why: "the member list is unavailable (ETCD-MEMBERS)"}
		table[2].Liveness = majority
	case members < 3:
		majority = doctor.Breaks("the cluster can't tolerate a member failure (ETCD-MEMBERS)")
		table[2] = doctor.Guarantee{Fault: doctor.Failover, Exclusion: doctor.Impossible("no member takes over"), Fencing: doctor.Impossible("no member takes over"), Liveness: majority}
	}
	if members != 1 && old != doctor.No {
		why := doctor.Cell{Answer: doctor.No, Why: "a leader change may revoke a lease that is still held (ETCD-VERSION)"}
		if old == doctor.Unsure {
			why = doctor.Cell{Answer: doctor.Unsure, Why: "the version is unknown (ETCD-VERSION)"}
		}
		for _, i := range []int{1, 2, 3} {
			if table[i].Exclusion.Answer == doctor.Yes {
				table[i].Exclusion = why
			}
		}
	}
	e.Conclude(table, doctor.Holds("a majority has each grant on disk before the server responds"), doctor.Holds(doctor.FairOrder), majority)
}
