package redis

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/fanout"
	"github.com/pawlock/pawl/internal/opening"
	"github.com/pawlock/pawl/storeurl"
)

// newConnections is how many connections the doctor opens to one address, to find out whether a
// load balancer or DNS name spreads them over several servers.
const newConnections = 12

// twoStores reports whether the URL leads to two stores. If so, it has concluded the exam.
func (e *exam) twoStores(ctx context.Context, servers []*server) bool {
	if !e.sentinels() && !e.sharded() {
		return e.twoMasters(ctx, []*storeurl.URL{e.URL}, servers[:1])
	}
	// A client compares the hosts that its URL lists. So list each address, and keep the names for TLS.
	all := *e.URL
	all.Hosts = nil
	for _, a := range e.Addresses(ctx, e.URL) {
		if a.At != a.Host {
			all.Hosts = append(all.Hosts, a.At)
		}
	}
	if all.Hosts = append(all.Hosts, e.URL.Hosts...); len(all.Hosts) < 2 {
		return false
	}
	b, err := all.Open()
	if err != nil {
		return false
	}
	defer b.Close()
	ctx, cancel := context.WithTimeout(ctx, 2*doctor.Patience)
	defer cancel()
	_, err = b.Inspect(ctx, "doctor", driver.Query{AllowStale: true})
	two, found := errors.AsType[*opening.TwoStoresError](err)
	if found {
		e.TwoStores(redisNodes, two.Do, "%s", two.What)
	}
	return found
}

// twoMasters is twoStores for servers that are each the one host of their URL. A host's name or a
// balancer may lead to several servers.
func (e *exam) twoMasters(ctx context.Context, urls []*storeurl.URL, servers []*server) bool {
	found := make([]mastersBehind, len(servers))
	fanout.Each(doctor.AtOnce, servers, func(i int, s *server) { found[i] = e.findMasters(ctx, urls[i], s) })
	for i, behind := range found {
		if behind.second != "" {
			e.TwoStores(redisRole, "point the load balancer or DNS name at a single master",
				"%s leads to two masters, %.8s and %.8s, and each would grant the same lock", servers[i].rdb.Options().Addr, behind.first, behind.second)
			return true
		}
		for _, a := range behind.silent {
			e.NotCompared(redisRole, a.String())
		}
	}
	return false
}

// mastersBehind is what new connections to one host have found.
type mastersBehind struct {
	first, second string           // the IDs of two masters; empty unless there are two
	silent        []doctor.Address // the host's addresses that did not respond
}

// findMasters opens new connections to s, the host of u, and compares the masters that they reach.
func (e *exam) findMasters(ctx context.Context, u *storeurl.URL, s *server) (behind mastersBehind) {
	if s.info == nil {
		return behind
	}
	urls := []*storeurl.URL{u}
	var pinned []doctor.Address // of urls[1:]
	for _, a := range e.Addresses(ctx, u) {
		if a.At != a.Host {
			urls = append(urls, a.Pin(u, doctor.Seeds))
			pinned = append(pinned, a)
		}
	}

	clients := make([]goredis.UniversalClient, max(newConnections, len(urls)))
	for i := range clients {
		client, err := dial(urls[i%len(urls)])
		if err != nil {
			return behind
		}
		defer client.Close()
		clients[i] = client
	}
	ids, errs := make([]string, len(clients)), make([]error, len(clients))
	var kept sync.Map // for each ID, one client that is still connected
	fanout.Each(s.atOnce(), clients, func(i int, client goredis.UniversalClient) {
		ids[i], errs[i] = s.masterID(ctx, client)
		if _, known := kept.LoadOrStore(ids[i], client); known {
			client.Close()
		}
	})

	// After a restart or a failover, one of two servers is gone or a replica, so ask both again.
	stillMaster := func(i int) bool {
		client, _ := kept.Load(ids[i])
		again, _ := s.masterID(ctx, client.(goredis.UniversalClient))
		return again == ids[i]
	}
	first := slices.IndexFunc(ids, func(id string) bool { return id != "" })
	for i, id := range ids {
		if id != "" && id != ids[first] && stillMaster(first) && stillMaster(i) {
			return mastersBehind{first: ids[first], second: id}
		}
	}

	for i, a := range pinned {
		if err := errs[i+1]; err != nil && !answered(err) {
			behind.silent = append(behind.silent, a)
		}
	}
	return behind
}

// masterID names the server at the other end of client, or returns "" if that is no master. It asks
// in a script with a key, because a proxy with several shards may send a plain INFO to any of them.
func (s *server) masterID(ctx context.Context, client goredis.UniversalClient) (string, error) {
	text, err := client.Eval(ctx, "return redis.call('INFO', 'server') .. redis.call('INFO', 'replication')", s.keys).Text()
	if forbidden(err) { // this server may refuse the key or the script, and still grant other locks
		text, err = client.Info(ctx).Result()
	}
	info := doctor.ParseFields(text)
	if info["role"] != "master" {
		return "", err
	}
	return cmp.Or(info["run_id"], info["process_id"]), nil
}
