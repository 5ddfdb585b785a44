//go:build unix

package lab

import (
	"context"
	"net"
	"strings"
	"sync/atomic"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/redis"
	adapter "github.com/pawlock/pawl/redis/goredis"
)

// replica starts a replica of master, and waits until it is online.
func (s *stage) replica(name string, master *server) *server {
	_, port, _ := net.SplitHostPort(master.addr)
	r := s.redis(name, "--replicaof", "127.0.0.1", port)
	r.awaitLink(master)
	return r
}

// awaitLink waits until master reports its replica r as online.
func (r *server) awaitLink(master *server) {
	r.s.until(r.name+" replicates from the "+master.name, func() bool { return master.writesTo(r, ",state=online") })
}

// writesTo reports whether the server r lists replica in its output of INFO replication. The argument
// state is text that must directly follow the replica's port in that output, for example
// ",state=online".
func (r *server) writesTo(replica *server, state string) bool {
	info, err := r.rdb.Info(r.s.ctx, "replication").Result()
	r.s.must("ask the "+r.name+" for its replicas", err)
	_, port, _ := net.SplitHostPort(replica.addr)
	return strings.Contains(info, ",port="+port+state)
}

// follow makes r a replica of master. That discards r's own data.
func (r *server) follow(master *server) {
	host, port, _ := net.SplitHostPort(master.addr)
	r.s.must("make "+r.name+" a replica", r.rdb.ReplicaOf(r.s.ctx, host, port).Err())
	r.awaitLink(master)
	r.s.record(r.name, Note, "now replicates from %s, and has discarded the data that its new master lacks", master.name)
}

// fallBehind cuts the replication link, so that r receives no more writes from master.
func (r *server) fallBehind(master *server) {
	r.s.must("freeze "+r.name, r.freeze()) // a running replica would reconnect as soon as its link is cut
	r.trouble = CutOff
	r.s.must("cut the links of the "+master.name, master.rdb.Do(r.s.ctx, "CLIENT", "KILL", "TYPE", "replica").Err())
	r.s.until("the "+master.name+" has lost "+r.name, func() bool { return !master.writesTo(r, ",") })
	r.s.record(r.name, Note, "falls behind: its link to the %s is cut", master.name)
}

// catchUp undoes fallBehind, and waits until r is online again.
func (r *server) catchUp(master *server) {
	r.s.must("wake "+r.name, r.thaw())
	r.trouble = Fine
	r.awaitLink(master)
	r.s.record(r.name, Note, "has reconnected, and has caught up with the %s", master.name)
}

// promote turns the replica r into a master, as Sentinel does.
func (r *server) promote() {
	if r.trouble == CutOff {
		r.s.must("wake "+r.name, r.thaw())
		r.trouble = Fine
	}
	r.s.must("promote "+r.name, r.rdb.ReplicaOf(r.s.ctx, "NO", "ONE").Err())
	r.s.record(r.name, Note, "is promoted to master, as in a Sentinel failover")
}

// An alias is one client's view of which server is the master. After a failover, the scenario points
// it at the new master to simulate that the client has discovered the change.
type alias struct{ atomic.Pointer[server] }

func (s *stage) alias(master *server) *alias {
	a := new(alias)
	a.Store(master)
	return a
}

// backend returns a pawl backend whose new connections go to the server that the alias currently
// points at.
func (a *alias) backend(o *redis.Options) driver.Backend {
	s := a.Load().s
	options := connection("")
	options.Dialer = func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, a.Load().addr)
	}
	rdb := goredis.NewClient(options)
	b, err := redis.New(adapter.NewNode(rdb), o)
	s.must("open the master", err)
	s.atEnd(func() { b.Close(); rdb.Close() })
	return b
}
