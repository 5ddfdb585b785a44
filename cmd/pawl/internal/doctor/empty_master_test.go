package doctor_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pawlock/pawl/cmd/pawl/internal/doctor"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestAClusterIsJudgedByTheMastersThatHaveSlots(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		victim int
		want   doctor.Status
	}{"an owner is down": {1, doctor.Fail}, "the empty master is down": {2, doctor.Warn}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := testserver.StartCluster(t, testserver.ClusterOptions{Steady: true})
			first, emptyID := c.Nodes[0], c.Nodes[2].Do("CLUSTER", "MYID").(string)
			runOnAll(t, c.Nodes, "CONFIG SET cluster-allow-replica-migration no cluster-require-full-coverage no cluster-node-timeout 600000")
			runOnAll(t, c.Nodes, "ACL SETUSER locker on >secret ~* &* +@all -cluster|info -cluster|nodes")
			c.Nodes[2].Do("CLUSTER", "FLUSHSLOTS")
			polltest.Until(t, "the third master has no slots", func() bool {
				return forgetsSlotsOf(first, emptyID) && forgetsSlotsOf(c.Nodes[1], emptyID)
			})
			if f := of(soon(t, "redis+cluster://"+first.Addr, "REDIS-FAILOVER", doctor.Warn), "REDIS-FAILOVER"); !strings.Contains(f.What, "2 masters") {
				t.Errorf("got %q, want too few masters for a failover", f.What)
			}
			c.Nodes[test.victim].Kill()
			for _, user := range []string{"", "locker:secret@"} {
				soon(t, "redis+cluster://"+user+first.Addr, "REDIS-NODES", test.want)
			}
		})
	}
}

// forgetsSlotsOf removes the slots that n assigns to the node id, and reports whether there were none.
func forgetsSlotsOf(n *testserver.Redis, id string) bool {
	for _, slots := range n.Do("CLUSTER", "SLOTS").([]any) {
		if slots := slots.([]any); strings.Contains(fmt.Sprint(slots[2]), id) {
			n.Do("CLUSTER", "DELSLOTSRANGE", slots[0], slots[1])
			return false
		}
	}
	return true
}
