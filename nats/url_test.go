package nats_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/nats"
	"github.com/pawlock/pawl/storeurl"
)

func openURL(t *testing.T, url string, refresh func() (string, error)) driver.Backend {
	t.Helper()
	u, err := storeurl.Parse(url, nats.Opener())
	if err != nil {
		t.Fatal(err)
	}
	u.Refresh = refresh
	b, err := u.Open()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	return b
}

func TestANewClientLocksWhileOneHostIsDown(t *testing.T) {
	t.Parallel()
	servers := testserver.StartNATS(t, 3)
	url := "nats://" + servers[0].Addr + "," + servers[1].Addr + "," + servers[2].Addr + "?replicas=3"
	storetest.OneStore(t, openURL(t, url, nil))
	servers[0].Stop()
	storetest.OneStore(t, openURL(t, url, nil))
	servers[0].Continue()
	storetest.OneStore(t, openURL(t, url, nil))
	servers[1].Kill()
	storetest.OneStore(t, openURL(t, url, nil))
	servers[1].Start()
	storetest.OneStore(t, openURL(t, url, nil))
}

func TestAChangedPasswordLosesNothing(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "nats.conf")
	set := func(password string) {
		must(t, os.WriteFile(path, []byte("authorization { user: app, password: "+password+", timeout: 60 }\n"), 0o600))
	}
	set("old")
	server := testserver.StartNATS(t, 1, "-c", path)[0]
	storetest.NewPassword(t, func(refresh func() (string, error)) driver.Backend {
		return openURL(t, "nats://app@"+server.Addr, refresh)
	}, func(string) {
		server.Kill()
		set("new")
		server.Start()
	})
}

func TestALoginWorksWithOnlyFIPS(t *testing.T) {
	t.Parallel()
	storetest.OnlyFIPS(t, func() []string {
		certs := testserver.NewCertificates(t)
		files := "?ca=" + certs.CA + "&cert=" + certs.ClientCert + "&key=" + certs.ClientKey
		addr := configured(t, fmt.Sprintf("authorization { user: app, password: old, timeout: 60 }\ntls { cert_file: %q, key_file: %q, ca_file: %q, verify: true, timeout: 60 }", certs.ServerCert, certs.ServerKey, certs.CA))
		return []string{"tls://app:old@" + addr + files}
	}, func(url string) driver.Backend { return openURL(t, url, nil) })
}

func TestANewConnectionUsesTheCurrentCA(t *testing.T) {
	t.Parallel()
	certs := testserver.NewCertificates(t)
	addr := configured(t, fmt.Sprintf("tls { cert_file: %q, key_file: %q, timeout: 60 }", certs.ServerCert, certs.ServerKey))
	u, err := storeurl.Parse("tls://"+addr+"?ca="+certs.CA, nats.Opener())
	if err != nil {
		t.Fatal(err)
	}
	storetest.NewCA(t, &u.TLS.CA, &u.Dial, u.Open)
}
