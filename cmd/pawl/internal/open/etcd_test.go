package open_test

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/storeurl"
)

func TestEtcdClusters(t *testing.T) {
	t.Parallel()
	certs := testserver.NewCertificates(t)
	secure := testserver.StartEtcd(t, testserver.EtcdOptions{TLS: certs})[0]
	plain := testserver.SharedEtcd(t, false)
	pair := "?ca=" + certs.CA + "&cert=" + certs.ClientCert + "&key=" + certs.ClientKey
	for _, url := range []string{
		"etcd://" + plain.Addr,
		"etcd://127.0.0.1:1," + plain.Addr + "//some/prefix/", // one member may be down
		"etcds://" + secure.Addr + pair,
	} {
		if err := use(t, url); err != nil {
			t.Errorf("%s: %v", url, err)
		}
	}
	for url, want := range map[string]string{
		"etcds://" + secure.Addr:                            "authority",
		"etcds://" + secure.Addr + "?ca=" + certs.CA:        "", // no client certificate; the error message varies
		"etcds://" + plain.Addr + "?ca=" + certs.CA:         "handshake",
		"etcd://locker:@" + plain.Addr:                      "PAWL_PASSWORD",
		"etcd://:MARKER@" + plain.Addr:                      "requires a user name",
		"etcds://" + secure.Addr + "?ca=" + certs.ServerKey: "contains no PEM certificate",
	} {
		if err := use(t, url); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "MARKER") {
			t.Errorf("%s: got error %v, want %q, without the password", url, err, want)
		}
	}

	// With authentication, and a user who may write only under one prefix.
	server := testserver.StartEtcd(t, testserver.EtcdOptions{Args: []string{"--bcrypt-cost", "4"}})[0] // cheap hashes, because a login times out after seconds
	etcdctl := func(args ...string) {
		cmd := exec.Command(testserver.EtcdProgram(t, "etcdctl", false), append([]string{"--endpoints", server.Addr, "--command-timeout", "60s", "--dial-timeout", "60s"}, args...)...)
		cmd.Env = append(os.Environ(), "ETCDCTL_API=3")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("etcdctl %q: %v: %s", args, err, out)
		}
	}
	etcdctl("user", "add", "root:r")
	etcdctl("user", "add", "locker:p@")
	etcdctl("role", "add", "locks")
	etcdctl("role", "grant-permission", "locks", "--prefix=true", "readwrite", "locks/")
	etcdctl("user", "grant-role", "locker", "locks")
	etcdctl("user", "grant-role", "root", "root")
	etcdctl("auth", "enable")
	if err := use(t, "etcd://locker:p%40@"+server.Addr+"/locks/"); err != nil {
		t.Errorf("a user where it may write: %v", err)
	}
	if err := use(t, "etcd://locker@"+server.Addr+"/locks/", func(target *storeurl.URL) {
		target.Refresh = func() (string, error) { return "p@", nil }
	}); err != nil {
		t.Errorf("a password from a file: %v", err)
	}
	for _, url := range []string{
		"etcd://locker:p%40@" + server.Addr + "/others/",
		"etcd://locker:MARKER@" + server.Addr + "/locks/",
		"etcd://" + server.Addr + "/locks/",
	} {
		if err := use(t, url); !errors.Is(err, driver.ErrRefused) || strings.Contains(err.Error(), "MARKER") {
			t.Errorf("%s: got %v, want ErrRefused, without the password", url, err)
		}
	}
}
