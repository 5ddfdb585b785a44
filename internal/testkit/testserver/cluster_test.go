package testserver_test

import (
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// A replica takes over only the slots that it knows its master to have. If it knows none, nobody
// serves them after a failover.
func TestEveryNodeOfANewClusterKnowsAllSlots(t *testing.T) {
	t.Parallel()
	partialCoverage := testserver.RedisOptions{Args: []string{"--cluster-require-full-coverage", "no"}}
	cluster := testserver.StartCluster(t, testserver.ClusterOptions{Replicas: 1, Steady: true, Node: partialCoverage})
	for _, node := range cluster.Nodes {
		if info := node.Do("CLUSTER", "INFO").(string); !strings.Contains(info, "cluster_slots_assigned:16384\r\n") {
			t.Errorf("node %s: got %q, want 16384 assigned slots", node.Addr, info)
		}
	}
}
