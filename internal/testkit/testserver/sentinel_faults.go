package testserver

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// URL returns the store URL that lists all sentinels.
func (s *Sentinel) URL() string {
	return "redis+sentinel://" + strings.Join(s.Addrs(), ",") + "/" + s.Name
}

// ThroughFirst runs connect while only the first sentinel names a master, so that new clients
// choose that sentinel.
func (s *Sentinel) ThroughFirst(connect func()) {
	s.t.Helper()
	for _, r := range s.Sentinels[1:] {
		r.Do("ACL", "SETUSER", "default", "-sentinel|get-master-addr-by-name")
		defer r.Do("ACL", "SETUSER", "default", "+@all")
	}
	connect()
}

// CutOff replaces the first server as the master, and hides that from it and from the first
// sentinel. Both still answer clients, the server with NOREPLICAS. CutOff returns the new master,
// which has all earlier writes. Peers and clients use the same addresses, so ACLs stand in for the
// partition.
func (s *Sentinel) CutOff() (next *Redis) {
	s.t.Helper()
	old, deaf, leader := s.Servers[0], s.Sentinels[0], s.Sentinels[1]
	old.AwaitReplicas(len(s.Servers) - 1)
	for _, r := range s.Servers {
		r.Do("ACL", "SETUSER", "deaf", "on", ">deaf", "+ping")
	}
	deaf.Do("ACL", "SETUSER", "default", "-publish")
	deaf.Do("SENTINEL", "SET", s.Name, "auth-user", "deaf", "auth-pass", "deaf")
	old.Do("ACL", "SETUSER", "default", "-slaveof", "-replicaof")
	old.Do("CONFIG", "SET", "min-replicas-to-write", len(s.Servers)) // so that it acknowledges no write during the failover
	// After a stall the leader would pause for 30 s, and another sentinel would undo the promotion.
	leader.Do("SENTINEL", "DEBUG", "tilt-period", 1)
	leader.Do("SENTINEL", "SET", s.Name, "failover-timeout", 600_000)
	polltest.UntilNil(s.t, "the failover begins", func() error { _, err := leader.Try("SENTINEL", "FAILOVER", s.Name); return err })
	for _, r := range s.Sentinels[1:] {
		next = s.masterOf(r, old)
	}
	return next
}

// AwaitReplicas waits until n replicas have all that r has written.
func (r *Redis) AwaitReplicas(n int) {
	r.t.Helper()
	c := r.Client()
	polltest.Until(r.t, "the replicas have all writes", func() bool {
		_, _ = c.Do(r.t.Context(), "SET", "{a}written", "last") // WAIT counts the writes of its own connection
		have, _ := c.Do(r.t.Context(), "WAIT", n, 100)
		return have == int64(n)
	})
}

// StartResetSentinels returns sentinels of which the last was cut off with a former master. The
// other two were set up again since, so they name the right master with a lower config-epoch.
func StartResetSentinels(t testing.TB) (_ *Sentinel, master *Redis) {
	t.Helper()
	s := StartSentinel(t, SentinelOptions{Steady: true, Auth: epochLines(1)})
	master = s.CutOff()
	s.Sentinels[1].Kill()
	s.Sentinels[2].Kill()
	s.Servers[0].Do("CONFIG", "SET", "min-replicas-to-write", 0) // a client that goes there gets a lock
	s.Sentinels = []*Redis{startSentinelOf(t, master, 0), startSentinelOf(t, master, 0), s.Sentinels[0]}
	return s, master
}

// StartLeftoverSentinel returns two sentinels of a master, and a third that names an unrelated
// server, Servers[1], with a higher config-epoch.
func StartLeftoverSentinel(t testing.TB) (_ *Sentinel, master *Redis) {
	t.Helper()
	skipIfShort(t)
	master, other := StartRedis(t, RedisOptions{}), StartRedis(t, RedisOptions{})
	sentinels := []*Redis{startSentinelOf(t, master, 0), startSentinelOf(t, master, 0), startSentinelOf(t, other, 1)}
	return &Sentinel{Name: masterName, Servers: []*Redis{master, other}, Sentinels: sentinels, t: t}, master
}

func startSentinelOf(t testing.TB, master *Redis, epoch int) *Redis {
	t.Helper()
	host, port, _ := net.SplitHostPort(master.Addr)
	r := newSentinel(t, freeAddrs(t, 1)[0], host, port, SentinelOptions{Sentinels: 3, Steady: true, Auth: epochLines(epoch)})
	r.launch()
	polltest.UntilNil(t, "sentinel "+r.Addr+" responds", func() error { _, err := r.Try("PING"); return err })
	return r
}

func epochLines(epoch int) []string {
	return []string{fmt.Sprint("sentinel config-epoch ", masterName, " ", epoch), fmt.Sprint("sentinel current-epoch ", epoch)}
}
