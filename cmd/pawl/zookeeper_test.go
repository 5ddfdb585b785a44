package main

import (
	"fmt"
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/zookeeper"
)

// warmZooKeeper returns the shared server's address, after that server has granted a first lock.
func warmZooKeeper(t *testing.T) string {
	t.Helper()
	addr := testserver.SharedZooKeeper(t).Addr
	takeFirstLock(t, "zk://"+addr+"/warm?tick=100ms", zookeeper.Opener())
	return addr
}

// A pawl command that exits leaves its session open. Its claims last for their TTL, and other
// processes can renew and release them.
func TestCommandsOnZooKeeper(t *testing.T) {
	t.Parallel()
	addr := warmZooKeeper(t)
	member := testserver.StartZooKeeper(t, 1, testserver.EnsembleOfOne)[0].Addr
	takeFirstLock(t, "zk://"+member+"/warm?tick=100ms", zookeeper.Opener())
	scripts := testscript.Params{
		Dir:                 "testdata/zookeeper",
		RequireExplicitExec: true,
		RequireUniqueNames:  true,
		Setup: func(env *testscript.Env) error {
			env.Setenv("GORACE", quickEnd)
			env.Setenv("PAWL_URL", "zk://"+addr+"/test?tick=100ms")
			env.Setenv("GUARDED", "zk://locker:secret@"+addr+"/guarded?tick=100ms")
			env.Setenv("NO_USER", "zk://"+addr+"/guarded?tick=100ms")
			env.Setenv("WRONG", "zk://locker:wrong@"+addr+"/guarded?tick=100ms")
			// A frozen server accepts connections, but never responds.
			frozen, third := testserver.StartProxy(t, member), testserver.StartProxy(t, member)
			frozen.Blackhole()
			env.Setenv("FROZEN", "zk://"+frozen.Addr+","+member+","+third.Addr+"/frozen?tick=100ms")
			return nil
		},
	}
	testscript.Run(t, scripts)
}

// With TLS 1.3, the server rejects a client only after the handshake.
func TestZooKeeperWantsAClientCertificate(t *testing.T) {
	t.Parallel()
	certs := testserver.NewCertificates(t)
	addr := testserver.StartSecureZooKeeper(t, certs).SecureAddr
	polltest.Until(t, "the TLS port is open", func() bool {
		conn, err := net.Dial("tcp", addr)
		return err == nil && conn.Close() == nil
	})
	url := "zks://" + addr + "?tick=100ms"
	run := func(url string, args ...string) (int, string) {
		cmd := exec.Command("pawl", append([]string{"--url", url}, args...)...)
		out, _ := cmd.CombinedOutput()
		return cmd.ProcessState.ExitCode(), string(out)
	}
	trusting := url + "&ca=" + certs.CA
	polltest.RetryIfSlow(t, "the doctor with a certificate", time.Second, func() error {
		if code, out := run(trusting+"&cert="+certs.ClientCert+"&key="+certs.ClientKey, "doctor"); code != 0 {
			return fmt.Errorf("got %d, want 0: %s", code, out)
		}
		return nil
	})
	for _, args := range [][]string{{"doctor"}, {"run", "k", "--", "true"}, {"ls"}} {
		if code, out := run(trusting, args...); code != exitDenied || !strings.Contains(out, "cert=FILE&key=FILE") {
			t.Errorf("%s: got %d, want 77 and what to add to the URL: %s", args[0], code, out)
		}
	}
	if code, out := run(url, "doctor"); code != exitDenied && code != exitConfig {
		t.Errorf("an unknown authority: got %d, want 77 or 78: %s", code, out)
	}
}
