package testserver

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// A Sentinel is a master with replicas, and sentinels that watch them.
type Sentinel struct {
	Name      string   // the master name that clients ask the sentinels for
	Servers   []*Redis // the initial master, then the replicas
	Sentinels []*Redis

	t testing.TB
}

// SentinelOptions say how servers and sentinels are started.
type SentinelOptions struct {
	Replicas  int          // default 2
	Sentinels int          // default 3
	Server    RedisOptions // for all servers; its TLS and Version also apply to the sentinels
	Auth      []string     // extra lines for sentinel.conf, such as "sentinel auth-pass mymaster x"
	Steady    bool         // a master counts as down only after a minute, for tests without a failover
}

const masterName = "mymaster"

// StartSentinel starts a master, replicas and sentinels, and waits until they all know each other,
// which takes two to three seconds. Unless o.Steady is set, a master that is silent for half a second
// is replaced.
func StartSentinel(t testing.TB, o SentinelOptions) *Sentinel {
	t.Helper()
	skipIfShort(t)
	Require(t, "redis", Program())
	if o.Replicas == 0 {
		o.Replicas = 2
	}
	if o.Sentinels == 0 {
		o.Sentinels = 3
	}
	s := &Sentinel{Name: masterName, t: t}
	addrs := freeAddrs(t, 1+o.Replicas+o.Sentinels)
	host, port, _ := net.SplitHostPort(addrs[0])
	for i, addr := range addrs[:1+o.Replicas] {
		server := o.Server
		server.Args = append([]string{"--repl-diskless-sync-delay", "0"}, server.Args...)
		if i > 0 {
			server.Args = append(server.Args, "--replicaof", host, port)
		}
		r := newRedis(t, addr, server)
		r.launch()
		s.Servers = append(s.Servers, r)
	}
	for _, r := range s.Servers {
		r.await()
	}
	// Wait for the replicas first, because a sentinel discovers them when it starts, and then only
	// every ten seconds.
	for _, r := range s.Servers[1:] {
		polltest.UntilNil(t, r.Addr+" follows its master", func() error {
			if err := r.says("INFO", "replication", "master_link_status:up"); err != nil && !strings.Contains(err.Error(), "NOAUTH") {
				return err
			}
			return nil
		})
	}
	for _, addr := range addrs[1+o.Replicas:] {
		r := newSentinel(t, addr, host, port, o)
		r.launch()
		s.Sentinels = append(s.Sentinels, r)
	}
	for _, r := range s.Sentinels {
		polltest.UntilNil(t, "sentinel "+r.Addr+" knows the others", func() error {
			v, err := r.Try("SENTINEL", "MASTER", masterName)
			if err != nil {
				return err
			}
			return hasPairs(v.([]any), map[string]string{
				"flags": "master", "num-slaves": fmt.Sprint(o.Replicas), "num-other-sentinels": fmt.Sprint(o.Sentinels - 1),
			})
		})
		polltest.UntilNil(t, "sentinel "+r.Addr+" knows that the replicas are in order", func() error {
			v, err := r.Try("SENTINEL", "REPLICAS", masterName)
			if err != nil {
				return err
			}
			for _, replica := range v.([]any) {
				if err := hasPairs(replica.([]any), map[string]string{"flags": "slave", "master-link-status": "ok"}); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return s
}

// newSentinel prepares a sentinel without starting it.
func newSentinel(t testing.TB, addr, masterHost, masterPort string, o SentinelOptions) *Redis {
	t.Helper()
	_, port, _ := net.SplitHostPort(addr)
	dir := tempDir(t)
	r := &Redis{Addr: addr, process: newProcess(t, "the sentinel on "+addr)}
	if o.Server.Version != "" {
		r.program = Conda(t, "redis-"+o.Server.Version, "redis-server")
	}
	silence := " 500"
	if o.Steady {
		silence = " 60000"
	}
	lines := []string{
		"bind 127.0.0.1", "dir " + dir,
		fmt.Sprintf("sentinel monitor %s %s %s %d", masterName, masterHost, masterPort, o.Sentinels/2+1),
		"sentinel down-after-milliseconds " + masterName + silence,
		"sentinel failover-timeout " + masterName + " 3000",
		"sentinel parallel-syncs " + masterName + " 5",
	}
	if o.Server.TLS == nil {
		lines = append(lines, "port "+port)
	} else {
		r.tls = o.Server.TLS.Client()
		lines = append(lines, "port 0", "tls-port "+port)
		args := o.Server.TLS.args()
		for i := 0; i < len(args); i += 2 {
			lines = append(lines, strings.TrimPrefix(args[i], "--")+" "+args[i+1])
		}
	}
	conf := filepath.Join(dir, "sentinel.conf")
	if err := os.WriteFile(conf, []byte(strings.Join(append(lines, o.Auth...), "\n")+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	r.args = []string{conf, "--sentinel"}
	return r
}

// hasPairs returns an error unless list, which alternates names and values, contains all pairs in
// want.
func hasPairs(list []any, want map[string]string) error {
	missing := len(want)
	for i := 0; i+1 < len(list); i += 2 {
		if v, ok := want[list[i].(string)]; ok && v == list[i+1] {
			missing--
		}
	}
	if missing > 0 {
		return fmt.Errorf("want %v in %v", want, list)
	}
	return nil
}

// Addrs returns the addresses of the sentinels.
func (s *Sentinel) Addrs() []string {
	var addrs []string
	for _, r := range s.Sentinels {
		addrs = append(addrs, r.Addr)
	}
	return addrs
}

// Master waits until the first sentinel names a master other than old, and that server has taken on
// the role. old may be nil.
func (s *Sentinel) Master(old *Redis) *Redis {
	s.t.Helper()
	return s.masterOf(s.Sentinels[0], old)
}

func (s *Sentinel) masterOf(sentinel, old *Redis) *Redis {
	s.t.Helper()
	var master *Redis
	polltest.UntilNil(s.t, "another master", func() error {
		v, err := sentinel.Try("SENTINEL", "GET-MASTER-ADDR-BY-NAME", masterName)
		if err != nil {
			return err
		}
		addr, _ := v.([]any)
		for _, r := range s.Servers {
			if len(addr) == 2 && r != old && r.Addr == net.JoinHostPort(addr[0].(string), addr[1].(string)) {
				master = r
				return r.says("INFO", "replication", "role:master")
			}
		}
		return fmt.Errorf("it is %v", v)
	})
	return master
}
