package etcd_test

import (
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/etcd"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/storeurl"
)

func openURL(t *testing.T, url string, refresh func() (string, error)) driver.Backend {
	t.Helper()
	u, err := storeurl.Parse(url, etcd.Opener())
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

// withUsers starts a server with the users root and app, whose password is "old". It returns a client of root.
func withUsers(t *testing.T, o testserver.EtcdOptions) (addr string, root *clientv3.Client) {
	o.Args = append(o.Args, "--bcrypt-cost=4")
	addr = testserver.StartEtcd(t, o)[0].Addr
	config := clientv3.Config{Endpoints: []string{addr}, Username: "root", Password: "old", Logger: zap.NewNop()}
	if o.TLS != nil {
		config.TLS = o.TLS.Client()
	}
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	root, err := clientv3.New(config)
	must(nil, err)
	t.Cleanup(func() { root.Close() })
	for _, name := range []string{"root", "app"} {
		must(root.UserAdd(t.Context(), name, "old"))
		must(root.RoleAdd(t.Context(), name))
		must(root.UserGrantRole(t.Context(), name, name))
	}
	must(root.RoleGrantPermission(t.Context(), "app", "app/", "app0", clientv3.PermissionType(clientv3.PermReadWrite)))
	must(root.AuthEnable(t.Context()))
	return addr, root
}

func TestANewClientLocksWhileOneHostIsDown(t *testing.T) {
	t.Parallel()
	servers := testserver.StartEtcd(t, testserver.EtcdOptions{Members: 3, Current: true})
	url := "etcd://" + servers[0].Addr + "," + servers[1].Addr + "," + servers[2].Addr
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
	releases(t, func(t *testing.T, current bool) {
		addr, root := withUsers(t, testserver.EtcdOptions{Current: current})
		proxy := testserver.StartProxy(t, addr)
		change := func() {
			if _, err := root.UserChangePassword(t.Context(), "app", "new"); err != nil {
				t.Fatal(err)
			}
		}
		storetest.NewPassword(t, func(refresh func() (string, error)) driver.Backend {
			return openURL(t, "etcd://app@"+proxy.Addr+"/app/", refresh)
		}, func(string) {
			change()
			proxy.Reset()
		})

		if !current {
			return // there a client of the user never gets a second ticket
		}
		// Another watch keeps the stream open while its ticket ends.
		app, err := clientv3.New(clientv3.Config{Endpoints: []string{addr}, Username: "app", Password: "new", Logger: zap.NewNop()})
		if err != nil {
			t.Fatal(err)
		}
		defer app.Close()
		<-app.Watch(clientv3.WithRequireLeader(t.Context()), "app/other", clientv3.WithCreatedNotify())
		change()
		b := etcd.Patient(etcd.New(app, &etcd.Options{Prefix: "app/"}))
		c := driver.Claim{Key: "k", ID: "holder", Weight: 1, Capacity: 1, TTL: 2 * time.Second}
		if _, err := b.Acquire(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		c.ID = "waiter"
		if err := b.Wait(t.Context(), c, nil); err != nil {
			t.Errorf("Wait after the end of the ticket: got %v, want nil when the holder has expired", err)
		}
	})
}

func TestALoginWorksWithOnlyFIPS(t *testing.T) {
	t.Parallel()
	storetest.OnlyFIPS(t, func() []string {
		certs := testserver.NewCertificates(t)
		files := "?ca=" + certs.CA + "&cert=" + certs.ClientCert + "&key=" + certs.ClientKey
		addr, _ := withUsers(t, testserver.EtcdOptions{Current: true, TLS: certs})
		return []string{"etcds://app:old@" + addr + "/app/" + files}
	}, func(url string) driver.Backend { return openURL(t, url, nil) })
}

func TestANewConnectionUsesTheCurrentCA(t *testing.T) {
	t.Parallel()
	certs := testserver.NewCertificates(t)
	files := "?ca=" + certs.CA + "&cert=" + certs.ClientCert + "&key=" + certs.ClientKey
	o := testserver.EtcdOptions{Current: true, TLS: certs}
	addr, _ := withUsers(t, o)
	for _, store := range []string{testserver.StartEtcd(t, o)[0].Addr, "app:old@" + addr + "/app/"} {
		u, err := storeurl.Parse("etcds://"+store+files, etcd.Opener())
		if err != nil {
			t.Fatal(err)
		}
		storetest.NewCA(t, &u.TLS.CA, &u.Dial, u.Open)
	}
}
