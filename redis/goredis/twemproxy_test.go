package goredis_test

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testserver"
)

func TestTwemproxyIsNamedAsTheCause(t *testing.T) {
	const program = "/usr/sbin/nutcracker"
	testserver.Require(t, "nutcracker", program)
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	addr, conf := "127.0.0.1:"+testserver.FreePort(t), filepath.Join(t.TempDir(), "proxy.yml")
	if err := os.WriteFile(conf, fmt.Appendf(nil, "locks:\n  listen: %s\n  redis: true\n  servers:\n   - %s:1\n", addr, s.Addr), 0o600); err != nil {
		t.Fatal(err)
	}
	proxy := exec.CommandContext(t.Context(), program, "-c", conf, "-a", "127.0.0.1", "-s", testserver.FreePort(t))
	if err := proxy.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { proxy.Wait() })
	await(t, "the proxy listens", func() bool {
		conn, err := net.Dial("tcp", addr)
		return err == nil && conn.Close() == nil
	})
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	c := newClient(t, addr)
	if _, err := c.Acquire(ctx, c.mutex("k")); err == nil || !strings.Contains(err.Error(), "proxy") {
		t.Errorf("got %v, want an error that names the proxy", err)
	}
}
