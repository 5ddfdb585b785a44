package clients

import (
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// A waiter that stays subscribed at a cut-off node misses each wake-up, and loses its turn.
func TestAClusterSubscriptionLeavesANodeThatIsCutOff(t *testing.T) {
	t.Parallel()
	cluster := testserver.StartCluster(t, testserver.ClusterOptions{Replicas: 1, Steady: true, Cuttable: true})
	old := cluster.Master("{a}")
	w := startWorker(t, "ioredis", object{"url": "redis+cluster://" + old.Addr})
	holder := w.hold("{a}k", "ttl", long)
	waiter := w.ask("{a}k", "ttl", long)
	awaitSubscriber(t, old)
	old.AwaitReplicas(1)
	awaitSubscriber(t, cluster.CutOff(old))
	holder.leave()
	waiter.want("held")
}
