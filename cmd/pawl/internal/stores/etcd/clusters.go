package etcd

import (
	"context"
	"slices"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
)

// A member is the status that one host reported. It is zero if the host did not respond.
type member struct {
	cluster, id uint64
	revision    int64
}

// twoClusters reports whether the URL's hosts belong to two different clusters. If so, it records the
// failure and the table of guarantees with [doctor.Exam.TwoStores].
func (e *exam) twoClusters(ctx context.Context, client *clientv3.Client) bool {
	if len(e.URL.Hosts) == 1 {
		return false
	}
	first := askMembers(ctx, client, nil)
	one, two, found := strangers(first, askMembers(ctx, client, first))
	if found {
		e.Report.Kind = "etcd"
		e.TwoStores(etcdMembers, "list only the members of one cluster", "%s and %s belong to two clusters, and each would grant the same lock",
			e.URL.Hosts[one].Addr(), e.URL.Hosts[two].Addr())
	}
	return found
}

// askMembers requests the status of all hosts concurrently. The argument before is nil, or the result of
// an earlier call. Hosts that did not respond to that earlier call are skipped.
func askMembers(ctx context.Context, client *clientv3.Client, before []member) []member {
	ctx, cancel := context.WithTimeout(ctx, 3*doctor.Patience)
	defer cancel()
	members := make([]member, len(client.Endpoints()))
	var all sync.WaitGroup
	for i, endpoint := range client.Endpoints() {
		if before == nil || before[i].id != 0 {
			all.Go(func() {
				if s, err := client.Status(ctx, endpoint); err == nil {
					members[i] = member{s.Header.GetClusterId(), s.Header.GetMemberId(), s.Header.GetRevision()}
				}
			})
		}
	}
	all.Wait()
	return members
}

// strangers finds two hosts that belong to different clusters, given two successive status queries of
// all hosts.
//
// Comparing IDs is not enough: cluster and member IDs are hashes of etcd's flags, so two standalone
// servers can have the same IDs. But a member's revision never decreases. If the same member ID
// reports a lower revision in the later query, the responses therefore came from two servers.
func strangers(first, later []member) (one, two int, found bool) {
	for i, a := range first {
		j := slices.IndexFunc(later, func(b member) bool {
			if a.id == 0 || b.id == 0 {
				return false
			}
			revisionFell := a.id == b.id && b.revision < a.revision
			return a.cluster != b.cluster || revisionFell
		})
		if j >= 0 {
			return i, j, true
		}
	}
	return 0, 0, false
}
