package clients

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// A firewall drops an idle connection silently, and the client would miss the next failover.
func TestIORedisKeepsItsSentinelSubscriptionAlive(t *testing.T) {
	if _, err := os.Stat("/proc/net/tcp"); err != nil {
		t.Skip("needs /proc/net/tcp")
	}
	eachIORedis(t, func(t *testing.T, name string) {
		servers := testserver.StartSentinel(t, testserver.SentinelOptions{Replicas: 1, Sentinels: 1, Steady: true})
		sentinel := servers.Sentinels[0].Addr
		startWorker(t, name, object{"url": "redis+sentinel://" + sentinel + "/" + servers.Name}).hold("k", "ttl", long)

		var from, to int
		_, subscriber, _ := strings.Cut(servers.Sentinels[0].Do("CLIENT", "LIST", "TYPE", "pubsub").(string), " addr=")
		_, err := fmt.Sscanf(subscriber, "127.0.0.1:%d laddr=127.0.0.1:%d", &from, &to)
		must(t, err)
		if got := nextKeepAlive(t, from, to); got > 5*time.Second {
			t.Errorf("got the next keep-alive probe in %v, want 5s at most", got)
		}
	})
}

// nextKeepAlive returns the time until Linux probes the connection between two ports.
func nextKeepAlive(t *testing.T, from, to int) time.Duration {
	t.Helper()
	timer := regexp.MustCompile(fmt.Sprintf(`:%04X \w+:%04X 01 \S+ 02:(\w+)`, from, to))
	var match []string
	polltest.Until(t, "a keep-alive timer", func() bool {
		sockets, err := os.ReadFile("/proc/net/tcp")
		must(t, err)
		match = timer.FindStringSubmatch(string(sockets))
		return match != nil
	})
	ticks, err := strconv.ParseInt(match[1], 16, 64)
	must(t, err)
	return time.Duration(ticks) * 10 * time.Millisecond
}

// All servers use TLS, whose dials take the most turns of the event loop.
func TestABusyProcessRenewsOnANewConnection(t *testing.T) {
	t.Parallel()
	certs := testserver.NewCertificates(t)
	secure := testserver.RedisOptions{TLS: certs}
	servers := testserver.StartSentinel(t, testserver.SentinelOptions{Replicas: 1, Sentinels: 1, Steady: true, Server: secure})
	secure.Args = []string{"--cluster-announce-ip", "127.0.0.1"}
	cluster := testserver.StartCluster(t, testserver.ClusterOptions{Masters: 1, Steady: true, Node: secure})
	for name, tt := range map[string]struct{ library, url string }{
		"node-redis": {"node-redis", "rediss://" + servers.Servers[0].Addr},
		"ioredis":    {"ioredis", "rediss://" + servers.Servers[0].Addr},
		"sentinel":   {"ioredis-6", "redis+sentinel://" + servers.Sentinels[0].Addr + "/" + servers.Name},
		"cluster":    {"ioredis-6", "redis+cluster://" + cluster.Nodes[0].Addr},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cmd := onLibrary(t, tt.library, node(t, "--no-warnings", "redis/busy.mjs", tt.url, name))
			cmd.Env = append(cmd.Env, "CA="+certs.CA, "CERT="+certs.ClientCert, "KEY="+certs.ClientKey)
			wantExit(t, cmd)
		})
	}
}

// The client has not subscribed yet, so no sentinel tells it.
func TestIORedisNoticesANewMasterDuringASlowDial(t *testing.T) {
	eachIORedis(t, func(t *testing.T, name string) {
		servers := testserver.StartSentinel(t, testserver.SentinelOptions{Replicas: 1, Sentinels: 1, Steady: true})
		sentinel, next := servers.Sentinels[0], testserver.StartRedis(t, testserver.RedisOptions{})
		resume := filepath.Join(t.TempDir(), "resume")
		cmd := onLibrary(t, name, node(t, "redis/slow-dial.mjs", "redis+sentinel://"+sentinel.Addr+"/"+servers.Name, servers.Servers[0].Addr, resume))
		log := new(testserver.Output)
		cmd.Stdout, cmd.Stderr = log, log
		must(t, cmd.Start())
		polltest.Until(t, "the sentinel's response", func() bool { return strings.Contains(log.String(), "blocked") })

		host, port, _ := strings.Cut(next.Addr, ":")
		sentinel.Do("SENTINEL", "REMOVE", servers.Name)
		sentinel.Do("SENTINEL", "MONITOR", servers.Name, host, port, 1)
		time.Sleep(time.Second)
		must(t, os.WriteFile(resume, nil, 0o600))
		if err := cmd.Wait(); err != nil || next.Do("EXISTS", "lock:k") != int64(1) {
			t.Errorf("got the error %v and the output %q, want a lock on the new master", err, log)
		}
	})
}

// The manual does not name ioredis 4, but Client accepts it.
func TestAnIdleIORedis4ClusterRarelyConnects(t *testing.T) {
	t.Parallel()
	server := startClusterOfOne(t)
	cmd := node(t, "redis/idle.mjs", "redis+cluster://"+server.Addr)
	cmd.Env = append(cmd.Environ(), "REDIS_LIBRARY="+npmPackage(t, "clients-users", "ioredis-4"))
	output(t, cmd)
}
