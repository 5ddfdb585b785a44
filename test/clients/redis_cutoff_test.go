package clients

import (
	"testing"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestIORedisLeavesASentinelMasterThatIsCutOffFromItsPeers(t *testing.T) {
	eachIORedis(t, func(t *testing.T, name string) {
		t.Parallel()
		servers := testserver.StartSentinel(t, testserver.SentinelOptions{Steady: true})
		w := startWorker(t, name, object{"url": servers.URL(), "options": object{}})
		holder := w.hold("k", "ttl", long)
		waiter := w.ask("k", "ttl", long)
		awaitSubscriber(t, servers.Servers[0])
		next := servers.CutOff()
		wantLockOn(t, next, w)
		awaitSubscriber(t, next)
		holder.renew()
		holder.leave()
		waiter.want("held")

		// A new process begins at the old master. Its try fails only if the master responds before the other sentinels.
		polltest.Until(t, "the first try of a new process succeeds", func() bool {
			fresh := startWorker(t, name, object{"url": servers.URL()})
			defer fresh.cmd.Process.Kill()
			return fresh.ask(testserver.Unique(), "wait", 0).next().Event == "held"
		})
	})
}

func TestIORedisLeavesAClusterMasterThatIsCutOffFromItsPeers(t *testing.T) {
	eachIORedis(t, func(t *testing.T, name string) {
		t.Parallel()
		cluster := testserver.StartCluster(t, testserver.ClusterOptions{Replicas: 1, Steady: true, Cuttable: true})
		old := cluster.Master("{a}")
		w := startWorker(t, name, object{"url": "redis+cluster://" + old.Addr})
		holder := w.hold("{a}k", "ttl", long)
		old.AwaitReplicas(1)
		wantLockOn(t, cluster.CutOff(old), w)
		holder.leave()
	})
}

func TestIORedisStaysOnASoundSentinelMaster(t *testing.T) {
	t.Parallel()
	for what, start := range map[string]func(testing.TB) (*testserver.Sentinel, *testserver.Redis){
		"reset sentinels":   testserver.StartResetSentinels,
		"leftover sentinel": testserver.StartLeftoverSentinel,
		"leftover sentinel of a dead master": func(t testing.TB) (*testserver.Sentinel, *testserver.Redis) {
			servers, master := testserver.StartLeftoverSentinel(t)
			servers.Servers[1].Kill()
			return servers, master
		},
		"narrow ACL": func(t testing.TB) (*testserver.Sentinel, *testserver.Redis) {
			servers, master := testserver.StartLeftoverSentinel(t)
			for _, r := range servers.Sentinels[:2] {
				r.Do("ACL", "SETUSER", "default", "-sentinel|master")
			}
			return servers, master
		},
	} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			servers, master := start(t)
			for _, name := range ioredisVersions {
				w := startWorker(t, name, object{"url": servers.URL()})
				wantLockOn(t, master, w)
				master.Do("CONFIG", "SET", "min-replicas-to-write", 9)
				w.ask("k", "wait", 1500).want("UnavailableError") // It reconnects once a second.
				master.Do("CONFIG", "SET", "min-replicas-to-write", 0)
				wantLockOn(t, master, w)
			}
		})
	}
}

func wantLockOn(t *testing.T, master *testserver.Redis, w *worker) {
	t.Helper()
	key := "{a}" + testserver.Unique()
	w.hold(key, "ttl", long)
	if master.Do("EXISTS", "lock:"+key) != int64(1) {
		t.Fatal("got a lock from another server, want it from the master")
	}
}

func awaitSubscriber(t *testing.T, server *testserver.Redis) {
	t.Helper()
	polltest.Until(t, "the waiter subscribes at "+server.Addr, func() bool {
		return len(server.Do("PUBSUB", "CHANNELS", "pawl:wake:*").([]any)) > 0
	})
}
