package redisurl

import (
	"io"
	"slices"
	"strings"

	"github.com/pawlock/pawl/redis/internal/resp"
	"github.com/pawlock/pawl/redis/internal/sentinel"
	"github.com/pawlock/pawl/storeurl"
)

// members are the IDs and addresses of the servers that one of a URL's hosts reports as part of its
// deployment. They include replicas and dead servers, so the lists from before and after a failover
// overlap. The list is empty if the host does not provide it, or knows no server that could grant a
// lock.
//
// Nothing simpler identifies a store: a cluster has no ID, and sentinels name different masters
// during a failover.
type members = []string

// askMembers requests the member list over conn, which is a connection to one of the hosts of u.
func askMembers(conn io.ReadWriter, u *storeurl.URL) (members, error) {
	if u.Kind().Name == Sentinel {
		return sentinel.AskMembers(conn, u)
	}
	user, password, err := Credentials(u)
	if err != nil {
		return nil, err
	}
	r, err := resp.ExchangeAs(conn, user, password, []string{"CLUSTER", "SHARDS"})
	if err != nil {
		return nil, err
	}
	if !r[0].Refused {
		return shardMembers(r[0]), nil
	}
	// Redis 6 lacks that command. CLUSTER SLOTS won't do, because it leaves out dead replicas.
	if r, err = resp.Exchange(conn, []string{"CLUSTER", "NODES"}); err != nil {
		return nil, err
	}
	return nodeMembers(r[0].Text), nil
}

// shardMembers reads the answer to CLUSTER SHARDS. It returns nil if no shard has slots, as on a
// node that has not joined a cluster yet.
func shardMembers(shards resp.Reply) (m members) {
	if !slices.ContainsFunc(shards.Items, func(shard resp.Reply) bool { return len(shard.Field("slots").Items) > 0 }) {
		return nil
	}
	for _, shard := range shards.Items {
		for _, node := range shard.Field("nodes").Items {
			m = append(m, node.Field("id").Text)
		}
	}
	return m
}

// nodeMembers reads the answer to CLUSTER NODES.
func nodeMembers(nodes string) (m members) {
	const beforeSlots = 8 // number of fields that precede a node's slots
	slots := false
	for line := range strings.Lines(nodes) {
		if words := strings.Fields(line); len(words) >= beforeSlots {
			m, slots = append(m, words[0]), slots || len(words) > beforeSlots
		}
	}
	if !slots {
		return nil
	}
	return m
}

// unrelated returns the indexes of two hosts whose member lists don't overlap, either directly or
// through other hosts.
func unrelated(hosts []members) (first, other int, found bool) {
	tells := func(m members) bool { return len(m) > 0 }
	if first = slices.IndexFunc(hosts, tells); first < 0 {
		return 0, 0, false
	}
	left, known := slices.Clone(hosts), make(map[string]bool)
	related := func(m members) bool { return slices.ContainsFunc(m, func(id string) bool { return known[id] }) }
	for i := first; i >= 0; i = slices.IndexFunc(left, related) {
		for _, id := range left[i] {
			known[id] = true
		}
		left[i] = nil
	}
	other = slices.IndexFunc(left, tells)
	return first, other, other >= 0
}
