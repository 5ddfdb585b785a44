package main

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// expectOnRedis runs the CLI. It checks the exit code, and that the combined output contains each of
// words.
func expectOnRedis(t *testing.T, url, args string, code int, words ...string) string {
	t.Helper()
	cmd := exec.Command("pawl", strings.Fields(args)...)
	cmd.Env = append(os.Environ(), "PAWL_URL="+url)
	out, err := cmd.CombinedOutput()
	if err != nil && !errors.As(err, new(*exec.ExitError)) {
		t.Fatal(err)
	}
	ok := cmd.ProcessState.ExitCode() == code
	for _, word := range words {
		ok = ok && strings.Contains(string(out), word)
	}
	if !ok {
		t.Errorf("pawl %s on %s: got %d, want %d and %q: %s", args, url, cmd.ProcessState.ExitCode(), code, words, out)
	}
	return string(out)
}

// shortCommandsWork checks that the short-lived commands work while the server frozen does not
// respond, and that pawl doctor names that server.
func shortCommandsWork(t *testing.T, url string, frozen *testserver.Redis) {
	t.Helper()
	frozen.Stop()
	defer frozen.Continue()
	expectOnRedis(t, url, "run -n k -- pawl ls", 0, "k ")
	expectOnRedis(t, url, "once --every 1m job -- echo ran", 0, "ran")
	expectOnRedis(t, url, "doctor", 0, frozen.Addr)
}

func TestSentinelInTrouble(t *testing.T) {
	t.Parallel()
	s := testserver.StartSentinel(t, testserver.SentinelOptions{Replicas: 1, Steady: true})
	url := "redis+sentinel://" + strings.Join(s.Addrs(), ",") + "/" + s.Name + "?dial_timeout=1m"
	shortCommandsWork(t, url, s.Sentinels[0])
	s.Servers[1].Kill()
	expectOnRedis(t, url, "doctor", 0, "WARN     REDIS-NODES", "Sentinel announces "+s.Servers[1].Addr)
	s.Servers[0].Kill()
	for _, args := range []string{"run -n k -- true", "ls", "doctor"} {
		expectOnRedis(t, url, args, exitUnreachable, "Sentinel announces "+s.Servers[0].Addr, "connection refused")
	}
}

func TestAClusterInTrouble(t *testing.T) {
	t.Parallel()
	c := testserver.StartCluster(t, testserver.ClusterOptions{Masters: 2, Replicas: 1, Steady: true})
	master, other := c.Master("lock:k"), c.Nodes[0]
	if other == master {
		other = c.Nodes[1]
	}
	replica := c.Replica(master)
	url := "redis+cluster://" + replica.Addr + "," + master.Addr + "," + other.Addr + "?dial_timeout=1m"
	shortCommandsWork(t, url, replica)
	expectOnRedis(t, "redis://"+master.Addr, "ls", exitConfig, "redis+cluster://")

	slot := c.Slot("lock:k")
	c.BeginMove(slot, master, other)
	expectOnRedis(t, url, "run -n k -- true", exitUnreachable, "redis-cli --cluster fix")
	expectOnRedis(t, url, "doctor", exitNo, "FAIL     REDIS-SLOTS", "redis-cli --cluster fix")

	master.Kill()
	url = "redis+cluster://" + other.Addr + "?dial_timeout=1m"
	expectOnRedis(t, url, "run -n k -- true", exitUnreachable, "the cluster announces "+master.Addr)
	expectOnRedis(t, url, "doctor", exitNo, "FAIL     REDIS-NODES", "the cluster announces "+master.Addr)
}

func TestRedlockInTrouble(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("the doctor waits for the frozen server")
	}
	var servers []*testserver.Redis
	var addrs []string
	for range 3 {
		s := testserver.StartRedis(t, testserver.RedisOptions{})
		servers, addrs = append(servers, s), append(addrs, s.Addr)
	}
	url := "redlock://" + strings.Join(addrs, ",")
	for _, s := range servers[1:] {
		s.Do("SET", "lock:counted", "theirs")
	}
	expectOnRedis(t, url, "show counted", 0, "servers: 2 of 3 have the lock")
	expectOnRedis(t, url, "show counted --json", 0, `"servers":3,"servers_holding":2`)
	for _, s := range servers {
		s.Do("DEL", "lock:counted")
	}
	shortCommandsWork(t, url, servers[0])
	for _, s := range servers {
		s.Kill()
	}
	if out := expectOnRedis(t, url, "verify", exitUnreachable, "connection refused"); strings.Contains(out, "silent") {
		t.Errorf("verify calls a dead server silent: %s", out)
	}
}

func TestARefusedClientCertificateIsNamed(t *testing.T) {
	t.Parallel()
	certs, others := testserver.NewCertificates(t), testserver.NewCertificates(t)
	url := "rediss://" + testserver.StartRedis(t, testserver.RedisOptions{TLS: certs}).Addr + "?dial_timeout=1m&ca=" + certs.CA
	for _, args := range []string{"run -n k -- true", "ls", "doctor"} {
		expectOnRedis(t, url, args, exitConfig, "add ?cert=FILE&key=FILE")
		expectOnRedis(t, url+"&cert="+others.ClientCert+"&key="+others.ClientKey, args, exitConfig, "rejected the client certificate")
	}
}
