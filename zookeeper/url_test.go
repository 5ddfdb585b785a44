package zookeeper_test

import (
	"io/fs"
	"testing"

	"github.com/go-zookeeper/zk"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/storeurl"
	"github.com/pawlock/pawl/zookeeper"
)

func openURL(t *testing.T, url string, refresh func() (string, error)) driver.Backend {
	t.Helper()
	u, err := storeurl.Parse(url, zookeeper.Opener())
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

func TestAChangedPasswordLosesNothing(t *testing.T) {
	t.Parallel()
	addr := zookeeper.SharedServer(t)
	root, admin, proxy := zookeeper.RootOf(t), rawClient(t, addr), testserver.StartProxy(t, addr)
	storetest.NewPassword(t, func(refresh func() (string, error)) driver.Backend {
		return openURL(t, "zk://app@"+proxy.Addr+root, refresh)
	}, func(key string) {
		err := admin.AddAuth("digest", []byte("app:old"))
		for _, path := range []string{root, root + "/" + key} {
			if err == nil {
				_, err = admin.SetACL(path, zk.DigestACL(zk.PermAll, "app", "new"), -1)
			}
		}
		if err != nil {
			t.Fatal(err)
		}
		proxy.Reset()
	})
	// The last try has made its nodes for the new password.
	for _, err := range openURL(t, "zk://app:new@"+addr+root, nil).List(t.Context(), "") {
		if err == nil {
			return
		}
	}
	t.Error("a client with the new password can read no holder")
}

func TestALoginWorksWithOnlyFIPS(t *testing.T) {
	t.Parallel()
	var server *testserver.ZooKeeper
	storetest.OnlyFIPS(t, func() []string {
		certs := testserver.NewCertificates(t)
		files := "?ca=" + certs.CA + "&cert=" + certs.ClientCert + "&key=" + certs.ClientKey
		server = testserver.StartSecureZooKeeper(t, certs)
		return []string{"zks://app:old@" + server.SecureAddr + files}
	}, func(url string) driver.Backend { return openURL(t, url, nil) })
	if server != nil { // the nodes are those of the user, as without the setting
		storetest.OneStore(t, openURL(t, "zk://app:old@"+server.Addr, nil))
		storetest.Refused(t, openURL(t, "zk://app:wrong@"+server.Addr, nil), fs.ErrPermission, "password")
	}
}

func TestANewConnectionUsesTheCurrentCA(t *testing.T) {
	t.Parallel()
	certs := testserver.NewCertificates(t)
	files := "?ca=" + certs.CA + "&cert=" + certs.ClientCert + "&key=" + certs.ClientKey
	u, err := storeurl.Parse("zks://"+testserver.StartSecureZooKeeper(t, certs).SecureAddr+files, zookeeper.Opener())
	if err != nil {
		t.Fatal(err)
	}
	storetest.NewCA(t, &u.TLS.CA, &u.Dial, u.Open)
}

func TestSeveralHostsOfAStandaloneServerAreRefused(t *testing.T) {
	t.Parallel()
	addr := zookeeper.SharedServer(t)
	url := "zk://" + addr + "," + testserver.StartProxy(t, addr).Addr + zookeeper.RootOf(t)
	storetest.Refused(t, openURL(t, url, nil), driver.ErrUnsupported, "standalone")
}
