package goredis

import (
	"context"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/redis"
	"github.com/pawlock/pawl/redis/internal/probe"
)

// Probe returns the Probe function for a quorum.Node. A quorum calls it to check whether
// the server behind rdb can be one of its nodes:
//
//	quorum.Node{Name: addr, Backend: goredis.New(rdb), Probe: goredis.Probe(rdb)}
//
// The server reports its run ID, so the quorum can detect one server listed under two
// names. It also reports whether it is a replica or part of a cluster.
//
// A standalone master stores the configuration of the first quorum that probes it, in the string
// key "pawl.quorum:lock:". The key expires a day after the last probe by a client with the same
// configuration. Clients with different nodes or a different MaxTTL are rejected. To change either,
// stop all clients, wait for MaxTTL, and delete that key on all servers.
//
// If the request fails, the function returns an error, and the quorum learns nothing about
// the server.
func Probe(rdb goredis.UniversalClient) func(ctx context.Context, config string) (driver.Facts, error) {
	return ProbePrefix(rdb, redis.DefaultPrefix)
}

// ProbePrefix is [Probe] for locks with a non-default prefix. Quorums with different
// prefixes can share servers, because each stores its configuration under its own key:
// "pawl.quorum:" followed by the prefix.
func ProbePrefix(rdb goredis.UniversalClient, prefix string) func(ctx context.Context, config string) (driver.Facts, error) {
	n := NewNode(rdb).(*node)
	return func(ctx context.Context, config string) (driver.Facts, error) {
		switch rdb.(type) {
		case single:
		case cluster:
			return driver.Facts{Cluster: true}, nil // no need to ask: this is true of every server in a cluster
		default:
			return driver.Facts{}, unsupported(rdb)
		}
		return probe.Ask(ctx, n, n.info, prefix, config)
	}
}

func (n *node) info(ctx context.Context) (string, error) {
	request := n.watch(ctx, "")
	text, err := n.rdb.Info(ctx).Result()
	request.End(err)
	return text, n.sent(err)
}
