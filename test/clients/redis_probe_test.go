package clients

import (
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// heartbeatTimeout is how long a heartbeat waits on a dead connection if no probe replaces it.
const heartbeatTimeout = 10 * time.Second

// The holder's connection goes silent, as when its server's host is replaced, and the server loses the lock.
func TestIORedisProbesPastADeadConnection(t *testing.T) {
	t.Parallel()
	for topology, start := range map[string]func(*testing.T) (server *testserver.Redis, proxy *scriptProxy, url string){
		"single": func(t *testing.T) (*testserver.Redis, *scriptProxy, string) {
			server := testserver.StartRedis(t, testserver.RedisOptions{})
			proxy := startScriptProxy(t, server.Addr)
			return server, proxy, "redis://" + proxy.addr
		},
		"sentinel": func(t *testing.T) (*testserver.Redis, *scriptProxy, string) {
			servers := testserver.StartSentinel(t, testserver.SentinelOptions{Replicas: 1, Sentinels: 1, Steady: true})
			sentinel, server := servers.Sentinels[0], testserver.StartRedis(t, testserver.RedisOptions{})
			proxy := startScriptProxy(t, server.Addr)
			host, port, _ := strings.Cut(proxy.addr, ":")
			sentinel.Do("SENTINEL", "MONITOR", "proxied", host, port, 1)
			return server, proxy, "redis+sentinel://" + sentinel.Addr + "/proxied"
		},
		"cluster": func(t *testing.T) (*testserver.Redis, *scriptProxy, string) {
			server := startClusterOfOne(t)
			proxy := startScriptProxy(t, server.Addr)
			_, port, _ := strings.Cut(proxy.addr, ":")
			server.Do("CONFIG", "SET", "cluster-announce-port", port)
			return server, proxy, "redis+cluster://" + proxy.addr
		},
	} {
		t.Run(topology, func(t *testing.T) {
			t.Parallel()
			server, proxy, url := start(t)
			var holders []*block
			for _, name := range ioredisVersions {
				holders = append(holders, startWorker(t, name, object{"url": url}).hold(name, "ttl", 3_600_000))
			}

			began := time.Now()
			proxy.silence(false)
			server.Do("FLUSHALL")
			for _, holder := range holders {
				holder.wantLoss()
			}
			if took := time.Since(began); took >= heartbeatTimeout-time.Second {
				t.Errorf("got the loss after %v, want it before the heartbeat times out", took)
			}
		})
	}
}
