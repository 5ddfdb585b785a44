package doctor_test

import (
	"slices"
	"testing"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// The TTL is 30 s, and a steady cluster's node timeout 60 s, so a partition needs a quarantine of 120 s.
func TestAQuarantineOnACluster(t *testing.T) {
	t.Parallel()
	three := testserver.StartCluster(t, testserver.ClusterOptions{Steady: true})
	one := testserver.StartCluster(t, testserver.ClusterOptions{Masters: 1, Replicas: 1, Steady: true})
	runOnAll(t, slices.Concat(three.Nodes, one.Nodes), "ACL SETUSER limited on >secret ~* &* +@all -config -cluster|info")
	const limited = "limited:secret@"
	for _, test := range []struct {
		name              string
		cluster           *testserver.Cluster
		login, quarantine string
		partition         doctor.Answer
	}{
		{"long enough", three, "", "120s", doctor.Unsure},
		{"too short", three, "", "119s", doctor.No},
		{"hidden timeout", three, limited, "119s", doctor.Unsure},
		{"one shard", one, "", "120s", doctor.No},
		{"one shard, without CLUSTER INFO", one, limited, "120s", doctor.No},
	} {
		r := examine(t, "redis+cluster://"+test.login+test.cluster.Nodes[0].Addr+"?prefix=lock:{a}:&quarantine="+test.quarantine)
		expect(t, r, "REDIS-AOF", doctor.Pass)
		expect(t, r, "REDIS-QUARANTINE", doctor.Warn) // the first lock will start it
		got := []doctor.Answer{exclusion(r, doctor.Restart), exclusion(r, doctor.Failover), exclusion(r, doctor.Partition)}
		if want := []doctor.Answer{doctor.Yes, doctor.Yes, test.partition}; !slices.Equal(got, want) {
			t.Errorf("%s: got exclusion %v after a restart, a failover and a partition, want %v", test.name, got, want)
		}
	}

	for query, want := range map[string]doctor.Answer{"": doctor.Yes, "?quarantine=off": doctor.No} {
		r := examine(t, "redis+cluster://"+three.Nodes[0].Addr+query)
		if failover, partition := exclusion(r, doctor.Failover), exclusion(r, doctor.Partition); failover != want || partition != doctor.No {
			t.Errorf("%q: got exclusion %s after a failover and %s over a partition, want %s and no", query, failover, partition, want)
		}
	}
}
