package main

import (
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestARedisReplicaIsShownAndDecidesNothing(t *testing.T) {
	t.Parallel()
	for name, o := range map[string]testserver.RedisOptions{
		"read-only": {},
		"writable":  {},
		"Redis 6":   {Version: "6.2"},
	} {
		t.Run(name, func(t *testing.T) {
			s := testserver.StartRedis(t, o)
			url := "redis://" + s.Addr
			handle := strings.TrimPrefix(strings.Fields(expectOnRedis(t, url, "acquire --ttl 1h k", 0))[0], "handle=")
			if name == "writable" {
				s.Do("CONFIG", "SET", "replica-read-only", "no")
			} else {
				s.Do("ACL", "SETUSER", "default", "-info")
			}
			s.Do("CONFIG", "SET", "maxmemory", "1") // a master that is out of memory must still respond
			expectOnRedis(t, url, "check k --handle "+handle, 0)
			expectOnRedis(t, url, "force-release k --id other --yes", exitBusy, "no longer holds")
			s.Do("REPLICAOF", "127.0.0.1", testserver.FreePort(t))
			expectOnRedis(t, url, "show k", 0, "held")
			expectOnRedis(t, url, "force-release k --id other --yes", exitUnreachable, "is a replica")
			if name == "read-only" { // only once, because pawl check retries until its timeout
				expectOnRedis(t, url, "check k --handle "+handle, exitUnreachable)
			}
		})
	}
}

func TestAFrozenMasterOfAClusterIsNamed(t *testing.T) {
	t.Parallel()
	c := testserver.StartCluster(t, testserver.ClusterOptions{Masters: 2, Steady: true})
	master, other := c.Master("lock:k"), c.Nodes[0]
	if other == master {
		other = c.Nodes[1]
	}
	master.Stop()
	defer master.Continue()
	expectOnRedis(t, "redis+cluster://"+other.Addr+"?dial_timeout=1m", "show k", exitUnreachable, "the cluster master "+master.Addr+" does not respond")
}
