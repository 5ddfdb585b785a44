package goredis

import (
	"context"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/redis"
	"github.com/pawlock/pawl/redis/internal/probe"
)

// Probe returns the Probe of a quorum.Node. A quorum calls it to find out whether the
// server of rdb may be one of its nodes:
//
//	quorum.Node{Name: addr, Backend: goredis.New(rdb), Probe: goredis.Probe(rdb)}
//
// The server reports its run ID, so the quorum finds the same server under two names. It
// also reports whether it is a replica or a part of a cluster.
//
// Otherwise the server keeps the configuration of the first quorum that asked. It is the
// string pawl.quorum:lock:, and lives for a day after the last probe by a client
// with the same configuration. Clients with other nodes or another MaxTTL are refused. To
// change either, stop all clients, wait for MaxTTL, and delete that key on all servers.
//
// If the server can't be asked, that is an error, and the quorum learns nothing about the
// server.
func Probe(rdb goredis.UniversalClient) func(ctx context.Context, config string) (driver.Facts, error) {
	return ProbePrefix(rdb, redis.DefaultPrefix)
}

// ProbePrefix is [Probe] for locks under another prefix than the default. Quorums with
// different prefixes may share servers, because each configuration has its own key:
// pawl.quorum: and the prefix.
func ProbePrefix(rdb goredis.UniversalClient, prefix string) func(ctx context.Context, config string) (driver.Facts, error) {
	n := NewNode(rdb).(*node)
	return func(ctx context.Context, config string) (driver.Facts, error) {
		switch rdb.(type) {
		case single:
		case cluster:
			return driver.Facts{Cluster: true}, nil // the same for all of its servers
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
