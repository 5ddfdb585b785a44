package clients

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestNodeHandsAHotKeyOver(t *testing.T) {
	t.Parallel()
	store := startOnRedis(t)
	hotKey := func(t *testing.T, url string) *exec.Cmd { return node(t, "hot-key.mjs", url, "blocks") }
	for name, command := range map[string]func(*testing.T) *exec.Cmd{
		"private server": func(t *testing.T) *exec.Cmd { return hotKey(t, store) },
		"shared server":  func(t *testing.T) *exec.Cmd { return hotKey(t, start(t, "mem://").URL) },
		"ioredis":        func(t *testing.T) *exec.Cmd { return onLibrary(t, "ioredis", hotKey(t, store)) },
		"node-redis":     func(t *testing.T) *exec.Cmd { return onLibrary(t, "node-redis", hotKey(t, store)) },
		"cluster": func(t *testing.T) *exec.Cmd {
			return onLibrary(t, "ioredis", hotKey(t, "redis+cluster://"+startClusterOfOne(t).Addr))
		},
		"sentinel": func(t *testing.T) *exec.Cmd {
			servers := testserver.StartSentinel(t, testserver.SentinelOptions{Replicas: 1, Sentinels: 1, Steady: true})
			return onLibrary(t, "ioredis", hotKey(t, "redis+sentinel://"+servers.Sentinels[0].Addr+"/"+servers.Name))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			wantExit(t, command(t))
		})
	}
}

func TestHandOversInNodeSurviveAFailover(t *testing.T) {
	t.Parallel()
	for name, prepare := range map[string]func(*testing.T, string) failover{"sentinel": sentinelFailover, "cluster": clusterFailover} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := prepare(t, "killed")
			s := startScript(t, onLibrary(t, "ioredis", node(t, "hot-key-failover.mjs", f.url, "{a}hot")))
			s.await("handing over")
			f.master.AwaitReplicas(1)
			f.replace()
			s.proceed()
			s.succeeds()
		})
	}
}

func TestNodeSharesAHotKeyOnStoresWithoutBlocks(t *testing.T) {
	t.Parallel()
	for name, open := range map[string]func(*testing.T) string{
		"etcd": func(t *testing.T) string { return "etcd://" + testserver.SharedEtcd(t, false).Addr },
		"redlock": func(t *testing.T) string {
			hosts := []string{startOnRedis(t), startOnRedis(t), startOnRedis(t)}
			return "redlock+redis://" + strings.ReplaceAll(strings.Join(hosts, ","), "redis://", "")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			wantExit(t, node(t, "hot-key.mjs", open(t), "no-blocks"))
		})
	}
}

func TestAnHeirInNodeOutlivesItsPrivateServer(t *testing.T) {
	t.Parallel()
	l := newLauncher(t)
	s := startScript(t, node(t, "hot-key.mjs", "file://"+t.TempDir(), "blocks", l.path))
	s.await("inherited")
	l.kill()
	s.proceed()
	s.succeeds()
}
