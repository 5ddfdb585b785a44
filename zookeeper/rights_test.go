package zookeeper_test

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/zookeeper"
)

// with returns a user whose backend has the options o. o.Root is relative to the test's root path.
func with(t *testing.T, addr string, o zookeeper.Options) user {
	t.Helper()
	o.TickTime, o.Root, o.SessionTimeout = testserver.ZooKeeperTick, zookeeper.RootOf(t)+o.Root, cmp.Or(o.SessionTimeout, 10*time.Minute)
	o.Dial = zookeeper.Dial
	b, err := zookeeper.New([]string{addr}, &o)
	if err != nil {
		t.Fatal(err)
	}
	u := user{b, t, driver.NewIdentity("t")}
	t.Cleanup(func() { u.Close() })
	return u
}

// With TLS, the client verifies the server's name, and the server verifies the client's certificate.
func TestTLS(t *testing.T) {
	t.Parallel()
	certs := testserver.NewCertificates(t)
	server := testserver.StartSecureZooKeeper(t, certs)
	byName := "localhost" + strings.TrimPrefix(server.SecureAddr, "127.0.0.1")
	for _, addr := range []string{server.SecureAddr, byName} {
		u := with(t, addr, zookeeper.Options{TLS: certs.Client()})
		if err := u.Release(t.Context(), u.await(t.Context(), u.mutex("k", long))); err != nil { // await, because the handshake may be slow on a busy server
			t.Errorf("Release over TLS: %v", err)
		}
	}
	stranger := certs.Client()
	stranger.ServerName = "another.example"
	anonymous := certs.Client()
	anonymous.Certificates = nil
	foreign := certs.Client()
	foreign.Certificates = testserver.NewCertificates(t).Client().Certificates
	older := anonymous.Clone()
	older.MaxVersion = tls.VersionTLS12
	for name, test := range map[string]struct {
		config *tls.Config
		want   string
	}{
		"an unknown authority":           {&tls.Config{MinVersion: tls.VersionTLS12}, "unknown authority"},
		"a server of another name":       {stranger, "another.example"},
		"a client without a certificate": {anonymous, "require a client certificate: add ?cert=FILE&key=FILE"},
		"the same with TLS 1.2":          {older, "require a client certificate"},
		"a client of another authority":  {foreign, "rejected the client certificate"},
	} {
		for _, login := range []string{"", "alice"} {
			u := with(t, server.SecureAddr, zookeeper.Options{TLS: test.config, User: login})
			if err := u.lock("k"); !errors.Is(err, fs.ErrPermission) || !strings.Contains(err.Error(), test.want) {
				t.Errorf("%s, user %q: got %v, want ErrPermission with %q", name, login, err, test.want)
			}
			u.Close()
		}
	}
}

// lock acquires and releases key through a pawl.Client, and returns the error. It fails the test if
// the client is still retrying after two minutes.
func (u user) lock(key string) error {
	u.t.Helper()
	c, err := pawl.New(u.Backend, nil)
	if err != nil {
		u.t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(u.t.Context(), 2*time.Minute)
	defer cancel()
	lease, err := c.Mutex(key).Acquire(ctx)
	if err == nil {
		err = lease.Release(ctx)
	}
	if ctx.Err() != nil {
		u.t.Errorf("%q was tried again and again: %v", key, err)
	}
	return err
}

func TestEachMissingRightIsFinal(t *testing.T) {
	t.Parallel()
	addr := zookeeper.SharedServer(t)
	raw, u := rawClient(t, addr), newUser(t, addr)
	if err := u.lock("first"); err != nil {
		t.Fatal(err)
	}
	for key, right := range map[string]int32{"create": zk.PermCreate, "read": zk.PermRead, "write": zk.PermWrite, "delete": zk.PermDelete} {
		if _, err := raw.Create(zookeeper.RootOf(t)+"/"+key, nil, 0, zk.WorldACL(zk.PermAll&^right)); err != nil {
			t.Fatal(err)
		}
		if _, err := u.Acquire(t.Context(), u.mutex(key, long)); !errors.Is(err, fs.ErrPermission) {
			t.Errorf("without the right to %s: got %v, want ErrPermission", key, err)
		}
		if st, err := raw.SetACL(zookeeper.RootOf(t)+"/"+key, zk.WorldACL(zk.PermAll), -1); err != nil || st.NumChildren > 0 {
			t.Errorf("without the right to %s: got %+v, %v, want no node left", key, st, err)
		}
	}
	storetest.Refused(t, with(t, addr, zookeeper.Options{ACL: zk.WorldACL(zk.PermAll &^ zk.PermDelete)}).Backend, fs.ErrPermission, "Options.ACL")
}

func TestANodeOfAnotherUserHidesNoOther(t *testing.T) {
	t.Parallel()
	addr := zookeeper.SharedServer(t)
	raw := rawClient(t, addr)
	_, err := raw.Create(zookeeper.RootOf(t), nil, 0, zk.WorldACL(zk.PermAll))
	if err == nil {
		_, err = raw.Create(zookeeper.RootOf(t)+"/theirs", nil, 0, zk.DigestACL(zk.PermAll, "alice", "secret"))
	}
	if err != nil {
		t.Fatal(err)
	}
	u := newUser(t, addr)
	u.take(u.mutex("a", long))
	u.take(u.mutex("z", long))
	var got []string
	for h, err := range u.List(t.Context(), "") {
		got = append(got, fmt.Sprint(h.Key, " ", errors.Is(err, driver.ErrRefused)))
	}
	slices.Sort(got)
	if want := []string{"a false", "theirs true", "z false"}; !slices.Equal(got, want) {
		t.Errorf("List: got %q, want %q", got, want)
	}
}

// If the backend has a user, its nodes belong to that user, and no one else can read or delete a
// claim. Other users can use a different root path.
func TestOtherUsersCannotReadOrDeleteAUsersLocks(t *testing.T) {
	t.Parallel()
	addr := zookeeper.SharedServer(t)
	raw := rawClient(t, addr)
	if _, err := raw.Create(zookeeper.RootOf(t), nil, 0, zk.WorldACL(zk.PermAll)); err != nil {
		t.Fatal(err)
	}
	alice := zookeeper.Options{Root: "/locks/alice", User: "alice", Password: "secret:1"}
	first, second := with(t, addr, alice), with(t, addr, alice)
	held := first.take(first.mutex("k", long))
	waits := second.mutex("k", long)
	second.refuse(waits)
	if err := second.Release(t.Context(), waits); err != nil {
		t.Error(err)
	}
	if err := second.Revoke(t.Context(), "k", held.ID, driver.Notice{Force: true, By: "me"}); err != nil {
		t.Errorf("Revoke by the same user: %v", err)
	}
	held = first.take(first.mutex("k", long))

	wrong := alice
	wrong.Password = "guessed"
	for name, u := range map[string]user{"another password": with(t, addr, wrong), "no user": with(t, addr, zookeeper.Options{Root: "/locks/alice"})} {
		_, acquired := u.Acquire(t.Context(), u.mutex("k", long))
		_, inspected := u.Inspect(t.Context(), "k", driver.Query{Limit: 1})
		for what, err := range map[string]error{
			"Acquire": acquired, "Inspect": inspected, "Release": u.Release(t.Context(), held),
			"Revoke": u.Revoke(t.Context(), "k", held.ID, driver.Notice{Force: true}),
		} {
			if !errors.Is(err, driver.ErrRefused) || !errors.Is(err, fs.ErrPermission) || strings.Contains(err.Error(), "guessed") {
				t.Errorf("%s with %s: got %v, want ErrRefused and ErrPermission, and no password", what, name, err)
			}
			if text := fmt.Sprint(err); name == "no user" && (strings.Contains(text, "password") || !strings.Contains(text, "give a user")) {
				t.Errorf("%s with no user: got %v, want the advice to give one", what, err)
			}
		}
		listed := false
		for _, err := range u.List(t.Context(), "") {
			listed = true
			if !errors.Is(err, driver.ErrRefused) {
				t.Errorf("List with %s: got %v, want ErrRefused", name, err)
			}
		}
		if !listed {
			t.Errorf("List with %s: got nothing, want ErrRefused", name)
		}
	}
	names, _, err := raw.Children(zookeeper.RootOf(t) + "/locks")
	if !errors.Is(err, zk.ErrNoAuth) {
		t.Errorf("what others see of it: got %q, %v, want nothing", names, err)
	}
	if _, err := first.Renew(t.Context(), held); err != nil {
		t.Errorf("Renew: %v", err)
	}

	// The same key under another root is a separate lock.
	other := with(t, addr, zookeeper.Options{Root: "/other", User: "bob", Password: "p"})
	other.take(other.mutex("k", long))
}

// The server shortens the session timeout, which limits the TTL. The grant must report the shorter
// TTL.
func TestTheGrantTellsTheEffectiveTTL(t *testing.T) {
	t.Parallel()
	addr := zookeeper.SharedServer(t)
	before := time.Now() // taken first, because the backend connects in the background
	u := with(t, addr, zookeeper.Options{SessionTimeout: 5 * zookeeper.SharedSession})
	polltest.UntilNil(t, "the client is connected", func() error {
		_, err := u.Inspect(t.Context(), "k", driver.Query{Limit: 1})
		return err
	})
	c := u.mutex("k", 3*zookeeper.SharedSession)
	for op, ask := range map[string]func(context.Context, driver.Claim) (driver.Grant, error){"Acquire": u.Acquire, "Renew": u.Renew} {
		if op == "Renew" {
			c = u.take(c)
		}
		g, err := ask(t.Context(), c)
		least := zookeeper.SharedSession - 2*time.Since(before)
		if err != nil || g.TTL < least || g.TTL > zookeeper.SharedSession {
			t.Errorf("TTL that %s is granted of 3h: got %v, %v, want the session that the server allows, %v, less what passed since it heard of us, %v at least",
				op, g.TTL, err, zookeeper.SharedSession, least)
		}
	}
	short := u.mutex("short", 50*time.Millisecond)
	if _, err := u.Acquire(t.Context(), short); !errors.Is(err, driver.ErrInvalid) {
		t.Errorf("a TTL of 50ms: got %v, want ErrInvalid", err)
	}
}

// If the server's longest session is shorter than two ticks of the configured TickTime, it can't keep
// any claim.
func TestASessionThatIsTooShort(t *testing.T) {
	t.Parallel()
	addr := zookeeper.SharedServer(t)
	b, err := zookeeper.New([]string{addr}, &zookeeper.Options{Root: zookeeper.RootOf(t), SessionTimeout: 5 * zookeeper.SharedSession, TickTime: zookeeper.SharedSession, Dial: zookeeper.Dial})
	if err != nil {
		t.Fatal(err)
	}
	u := user{b, t, driver.NewIdentity("t")}
	t.Cleanup(func() { u.Close() })
	if g, err := u.Acquire(t.Context(), u.mutex("k", time.Second)); !errors.Is(err, driver.ErrUnsupported) || !strings.Contains(err.Error(), "tickTime") || !strings.Contains(err.Error(), "maxSessionTimeout") {
		t.Errorf("Acquire: got %+v, %v, want ErrUnsupported and the names of both settings", g, err)
	}
}

func TestNewRejectsInvalidOptions(t *testing.T) {
	for field, o := range map[string]*zookeeper.Options{
		"servers":        nil,
		"Root":           {Root: "pawl"},
		"SessionTimeout": {SessionTimeout: time.Second},
		"User":           {User: "a:b"},
	} {
		servers := []string{"127.0.0.1:1"}
		if o == nil {
			servers = nil
		}
		_, err := zookeeper.New(servers, o)
		var bad *driver.FieldError
		if !errors.As(err, &bad) || bad.Field != field {
			t.Errorf("New with %+v: got %v, want a *FieldError for %s", o, err, field)
		}
	}
	for _, root := range []string{"/", "/a/", "//a", "/a/../b", "/a/./b", "/zookeeper", "/zookeeper/a", "/a\x00", "/a\n"} {
		if _, err := zookeeper.New([]string{"127.0.0.1:1"}, &zookeeper.Options{Root: root}); !errors.Is(err, driver.ErrInvalid) {
			t.Errorf("Root %q: got %v, want ErrInvalid", root, err)
		}
	}
}
