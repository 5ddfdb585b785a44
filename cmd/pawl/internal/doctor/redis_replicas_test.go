package doctor_test

import (
	"net"
	"strings"
	"testing"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestMinReplicasToWrite(t *testing.T) {
	t.Parallel()
	const yes, no, pass, warn = doctor.Yes, doctor.No, doctor.Pass, doctor.Warn
	const patient = "?dial_timeout=1m&read_timeout=1m"
	for _, c := range []struct {
		values              string // see startWithMinReplicas
		version             string
		exclusion, liveness doctor.Answer // in a partition behind one address, and after a failover
		status              doctor.Status
		advice              string
	}{
		{"0 0", "", no, yes, warn, "second replica"},
		{"1 0", "", yes, yes, warn, "second replica"},
		{"1 1", "", yes, no, warn, "second replica"},
		{"1 1 1", "", yes, yes, pass, ""},
		{"1 1 1", "6.2", no, yes, warn, "upgrade"},
		{"1 1 0p", "", yes, yes, pass, ""},
		{"1 0 0", "", no, yes, warn, "to-write 1"},
		{"1 1c 1", "", no, yes, warn, "attach"},
		{"1 2 2", "", yes, no, warn, "to-write 1"},
		{"1 1 1 1", "", no, yes, warn, "to-write 2"},
		{"2 2 2 2", "", yes, yes, pass, ""},
		{"1 1 1 1p 1p", "", no, yes, warn, "to-write 2"},
		{"2 2 2 2 2", "", yes, yes, pass, ""},
		{"2 2 2 2 2h", "", doctor.Unsure, yes, pass, ""},
		{"2 1 1 1 1", "", no, yes, warn, "to-write 2"},
	} {
		t.Run(strings.TrimSpace(c.values+" "+c.version), func(t *testing.T) {
			t.Parallel()
			s := startWithMinReplicas(t, c.version, strings.Fields(c.values))
			r := examine(t, s.URL()+patient)
			if got := exclusion(r, doctor.Partition); got != yes {
				t.Errorf("with the sentinels' URL: got exclusion %s, want yes", got)
			}
			direct := examine(t, "redis://"+s.Servers[0].Addr+patient)
			if e, l := exclusion(direct, doctor.Partition), livenessAfterFailover(r); e != c.exclusion || l != c.liveness {
				t.Errorf("got exclusion %s and liveness %s, want %s and %s", e, l, c.exclusion, c.liveness)
			}
			if do := expect(t, r, "REDIS-REPLICAS", c.status); !strings.Contains(do, c.advice) {
				t.Errorf("got the advice %q, want %q in it", do, c.advice)
			}
		})
	}
}

func TestMinReplicasToWriteBehindOneAddress(t *testing.T) {
	t.Parallel()
	master := startWithMinReplicas(t, "", strings.Fields("2 2 2 2")).Servers[0]
	for value, want := range map[int]doctor.Answer{1: doctor.No, 2: doctor.Yes} {
		master.Do("CONFIG", "SET", "min-replicas-to-write", value)
		if got := exclusion(examine(t, "redis://"+master.Addr+"?quarantine=60s"), doctor.Partition); got != want {
			t.Errorf("%d of 3 replicas: got exclusion %s, want %s", value, got, want)
		}
	}
}

func TestMinReplicasToWriteInACluster(t *testing.T) {
	t.Parallel()
	node := testserver.RedisOptions{Args: strings.Fields("--min-replicas-to-write 1 --repl-ping-replica-period 1")}
	c := testserver.StartCluster(t, testserver.ClusterOptions{Replicas: 1, Steady: true, Node: node})
	for _, master := range c.Nodes[:3] {
		awaitReplication(t, master, "min_slaves_good_slaves:1", 1)
	}
	r := examine(t, "redis+cluster://"+c.Nodes[0].Addr)
	if do, got := expect(t, r, "REDIS-REPLICAS", doctor.Warn), livenessAfterFailover(r); got != doctor.No || !strings.HasSuffix(do, "to-write 0") {
		t.Errorf("got liveness %s and the advice %q, want no, and to turn the setting off", got, do)
	}
}

// startWithMinReplicas starts a server for each value of min-replicas-to-write, the master first.
// The suffix p gives a server replica-priority 0, c gives it its own replica, and h hides its settings.
func startWithMinReplicas(t *testing.T, version string, values []string) *testserver.Sentinel {
	t.Helper()
	s := testserver.StartSentinel(t, testserver.SentinelOptions{Replicas: len(values) - 1, Sentinels: 1, Steady: true, Server: testserver.RedisOptions{Version: version}})
	awaitReplication(t, s.Servers[0], "state=online", len(values)-1)
	for i, server := range s.Servers {
		server.Do("CONFIG", "SET", "min-replicas-to-write", values[i][:1])
		switch values[i][1:] {
		case "p":
			server.Do("CONFIG", "SET", "replica-priority", 0)
		case "h":
			server.Do("ACL", "SETUSER", "default", "-config")
		case "c":
			host, port, _ := net.SplitHostPort(server.Addr)
			testserver.StartRedis(t, testserver.RedisOptions{}).Do("REPLICAOF", host, port)
			awaitReplication(t, server, "state=online", 1)
		}
	}
	return s
}

func awaitReplication(t *testing.T, server *testserver.Redis, text string, times int) {
	t.Helper()
	polltest.Until(t, text, func() bool { return strings.Count(server.Do("INFO", "replication").(string), text) == times })
}

func livenessAfterFailover(r *doctor.Report) doctor.Answer {
	for _, g := range r.Guarantees {
		if g.Fault == doctor.Failover {
			return g.Liveness.Answer
		}
	}
	return ""
}
