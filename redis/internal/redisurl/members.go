package redisurl

import (
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/pawlock/pawl/storeurl"
)

// members are the IDs and addresses of the servers that one of a URL's hosts reports as part of its
// deployment. They include replicas and dead servers, so the lists from before and after a failover
// overlap. The list is empty if the host does not provide it, or knows no server that could grant a
// lock.
//
// Nothing simpler identifies a store: a cluster has no ID, and sentinels name different masters
// during a failover.
type members []string

var errLogin = errors.New("the host rejected the credentials")

// askMembers requests the member list over conn, which is a connection to one of the hosts of u.
func askMembers(conn io.ReadWriter, u *storeurl.URL) (members, error) {
	if u.Kind().Name == Sentinel {
		v, err := askSentinel(conn, u)
		return v.members, err
	}
	user, password, err := Credentials(u)
	if err != nil {
		return nil, err
	}
	r, err := exchangeAs(conn, user, password, []string{"CLUSTER", "SHARDS"})
	if err != nil {
		return nil, err
	}
	if !r[0].refused {
		return shardMembers(r[0]), nil
	}
	// Redis 6 lacks that command. CLUSTER SLOTS won't do, because it leaves out dead replicas.
	if r, err = exchange(conn, []string{"CLUSTER", "NODES"}); err != nil {
		return nil, err
	}
	return nodeMembers(r[0].text), nil
}

// exchangeAs is like exchange, but sends AUTH first if there are credentials.
func exchangeAs(conn io.ReadWriter, user, password string, commands ...[]string) ([]reply, error) {
	if user == "" && password == "" {
		return exchange(conn, commands...)
	}
	login := []string{"AUTH", password}
	if user != "" {
		login = []string{"AUTH", user, password}
	}
	r, err := exchange(conn, append([][]string{login}, commands...)...)
	if err != nil {
		return nil, err
	}
	if r[0].refused && r[1].refused {
		return nil, errLogin
	}
	return r[1:], nil
}

// watchedMembers parses the replies to SENTINEL MASTER and SENTINEL REPLICAS. It returns nil unless
// the master is live: a sentinel that started with an outdated configuration may know only a dead
// server or a replica.
func watchedMembers(master, replicas reply) (m members) {
	live := master.field("flags").text == "master" && master.field("role-reported").text == "master" && master.field("runid").text != ""
	if !live || replicas.refused {
		return nil
	}
	for _, server := range append(replicas.items, master) {
		m = append(m, server.field("ip").text+":"+server.field("port").text)
		if id := server.field("runid").text; id != "" {
			m = append(m, id)
		}
	}
	return m
}

// shardMembers reads the answer to CLUSTER SHARDS. It returns nil if no shard has slots, as on a
// node that has not joined a cluster yet.
func shardMembers(shards reply) (m members) {
	if !slices.ContainsFunc(shards.items, func(shard reply) bool { return len(shard.field("slots").items) > 0 }) {
		return nil
	}
	for _, shard := range shards.items {
		for _, node := range shard.field("nodes").items {
			m = append(m, node.field("id").text)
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
