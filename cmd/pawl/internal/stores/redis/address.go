package redis

import (
	"cmp"
	"context"
	"errors"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/opening"
	"github.com/pawlock/pawl/storeurl"
)

// newConnections is how many connections the doctor opens to one address, to find out whether a
// load balancer or DNS name spreads them over several servers.
const newConnections = 12

// twoStores reports whether the URL leads to two stores. If so, it has concluded the exam.
func (e *exam) twoStores(ctx context.Context, servers []*server) bool {
	if !e.sentinels() && !e.sharded() {
		return e.twoMasters(ctx, e.URL, servers[0])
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

// twoMasters is twoStores for the one host of u. Its name or a balancer may lead to several servers.
func (e *exam) twoMasters(ctx context.Context, u *storeurl.URL, s *server) bool {
	if s.info == nil {
		return false
	}
	urls := []*storeurl.URL{u}
	var pinned []doctor.Address // of urls[1:]
	for _, a := range e.Addresses(ctx, u) {
		if a.At != a.Host {
			urls = append(urls, a.Pin(u, doctor.Seeds))
			pinned = append(pinned, a)
		}
	}
	failed, silent := make(map[*storeurl.URL]bool), make(map[*storeurl.URL]bool)
	var first goredis.UniversalClient
	var firstID string
	for i := range max(newConnections, len(urls)) {
		u := urls[i%len(urls)]
		if failed[u] {
			continue
		}
		client, err := dial(u)
		if err != nil {
			return false
		}
		id, err := s.masterID(ctx, client)
		if first == nil && id != "" {
			first, firstID = client, id
			defer first.Close()
			continue
		}
		client.Close()
		failed[u] = err != nil
		silent[u] = err != nil && !answered(err)
		if id == "" || id == firstID {
			continue
		}
		// After a restart or a failover, the first server is gone or a replica.
		if again, _ := s.masterID(ctx, first); again == firstID {
			e.TwoStores(redisRole, "point the load balancer or DNS name at a single master",
				"%s leads to two masters, %.8s and %.8s, and each would grant the same lock", s.rdb.Options().Addr, firstID, id)
			return true
		}
	}
	for i, a := range pinned {
		if silent[urls[i+1]] {
			e.NotCompared(redisRole, a.String())
		}
	}
	return false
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
