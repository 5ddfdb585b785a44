package open_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/storeurl"
)

func TestTLSServers(t *testing.T) {
	t.Parallel()
	certs := testserver.NewCertificates(t)
	strict := testserver.StartRedis(t, testserver.RedisOptions{TLS: certs})
	lax := testserver.StartRedis(t, testserver.RedisOptions{TLS: certs, AnyClient: true})
	ca, pair := "?ca="+certs.CA, "&cert="+certs.ClientCert+"&key="+certs.ClientKey
	byName := "localhost" + strings.TrimPrefix(lax.Addr, "127.0.0.1")
	for _, test := range []struct {
		url, want string // want: a part of the error, "" for none
	}{
		{"rediss://" + lax.Addr + ca, ""},
		{"rediss://" + byName + ca, ""},
		{"rediss://" + lax.Addr + "?insecure=true", ""},
		{"rediss://" + strict.Addr + ca + pair, ""},
		{"redlock+rediss://" + strict.Addr + ca + pair, "fewer than 3"},
		{"rediss://" + lax.Addr, "unknown authority"},
		{"rediss://" + strict.Addr + ca, "certificate required"},
		{"redis://" + lax.Addr, ""},
		{"rediss://" + lax.Addr + "?ca=/nowhere.pem", "no such file"},
		{"rediss://" + lax.Addr + "?ca=" + certs.ServerKey, "contains no PEM certificate"},
		{"rediss://" + lax.Addr + "?cert=" + certs.ClientCert + "&key=" + certs.ServerKey, "private key does not match"},
	} {
		err := use(t, test.url)
		switch plain := strings.HasPrefix(test.url, "redis://"); {
		case plain && err == nil:
			t.Errorf("%s: a plain connection to a server with TLS works", test.url)
		case plain:
		case test.want == "" && err != nil, test.want != "" && (err == nil || !strings.Contains(err.Error(), test.want)):
			t.Errorf("%s: got error %v, want %q", test.url, err, test.want)
		case test.want == "unknown authority" && !errors.Is(err, driver.ErrUnsupported):
			t.Errorf("%s: got %v, want ErrUnsupported: nothing was sent to a server that is not trusted", test.url, err)
		}
	}
	err := use(t, "rediss://"+strict.Addr+ca, func(target *storeurl.URL) {
		target.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			c, err := new(net.Dialer).DialContext(ctx, network, address)
			return tardy{c}, err
		}
	})
	if err == nil || !strings.Contains(err.Error(), "certificate required") {
		t.Errorf("a slow client without a certificate: got error %v, want that one is required", err)
	}
}

// A tardy connection delays its writes, so that the server's rejection of the handshake arrives first.
type tardy struct{ net.Conn }

func (c tardy) Write(b []byte) (int, error) {
	time.Sleep(50 * time.Millisecond)
	return c.Conn.Write(b)
}

func TestSentinels(t *testing.T) {
	t.Parallel()
	certs := testserver.NewCertificates(t)
	s := testserver.StartSentinel(t, testserver.SentinelOptions{
		Replicas: 1, Sentinels: 1, Steady: true,
		Server: testserver.RedisOptions{TLS: certs, Args: []string{
			"--user", "locker", "on", ">p1", "~*", "&*", "+@all", "--user", "default", "on", "nopass", "~*", "&*", "+@all"}},
		Auth: []string{"user watcher on >p2 +@all ~* &*", "user default on nopass +@all ~* &*"},
	})
	query := "?ca=" + certs.CA + "&cert=" + certs.ClientCert + "&key=" + certs.ClientKey
	servers := "127.0.0.1:1," + s.Addrs()[0] // one sentinel may be down
	for _, url := range []string{
		"rediss+sentinel://" + servers + "/" + s.Name + query,
		"rediss+sentinel://locker:p1@" + servers + "/" + s.Name + "/2" + query + "&sentinel_username=watcher&sentinel_password=p2",
		"rediss-sentinel://locker:p1@" + servers + "/2" + query + "&sentinelMasterId=" + s.Name,
		"rediss-sentinel://" + servers + query + "#" + s.Name,
	} {
		if err := use(t, url); err != nil {
			t.Errorf("%s: %v", url, err)
		}
	}
	keys := s.Servers[0].Do("EVAL", "redis.call('SELECT', 2) return redis.call('KEYS', '*')", 0).([]any)
	keys = slices.DeleteFunc(keys, func(key any) bool {
		return strings.HasPrefix(key.(string), "pawl.done:") || strings.HasPrefix(key.(string), "pawl.master:")
	})
	if len(keys) != 1 {
		t.Errorf("database 2: got %q beside the receipts and the marker, want the fence of a lock", keys)
	}
	for url, want := range map[string]string{
		"rediss+sentinel://locker:MARKER@" + servers + "/" + s.Name + query:                                           "WRONGPASS",
		"rediss+sentinel://" + servers + "/" + s.Name + query + "&sentinel_username=watcher&sentinel_password=MARKER": "",
		"rediss+sentinel://" + servers + "/another" + query:                                                           "",
	} {
		err := use(t, url)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "MARKER") {
			t.Errorf("%s: got error %v, want one with %q and without the password", url, err, want)
		}
	}
}

func TestClusters(t *testing.T) {
	t.Parallel()
	certs := testserver.NewCertificates(t)
	secure := testserver.StartCluster(t, testserver.ClusterOptions{Masters: 1, Node: testserver.RedisOptions{TLS: certs}})
	plain := testserver.StartCluster(t, testserver.ClusterOptions{Masters: 1, Node: testserver.RedisOptions{Args: []string{
		"--user", "locker", "on", ">p@", "~*", "&*", "+@all"}}})
	for _, url := range []string{
		"rediss+cluster://" + secure.Addrs()[0] + "?ca=" + certs.CA + "&cert=" + certs.ClientCert + "&key=" + certs.ClientKey,
		"redis+cluster://locker:p@@127.0.0.1:1," + plain.Addrs()[0],
	} {
		if err := use(t, url); err != nil {
			t.Errorf("%s: %v", url, err)
		}
	}
}

func TestSocketsAndUsers(t *testing.T) {
	t.Parallel()
	s := testserver.StartRedis(t, testserver.RedisOptions{Socket: true, Args: []string{
		"--user", "locker", "on", ">p@#/1", "~*", "&*", "+@all", "--user", "default", "off"}})
	for _, url := range []string{
		"unix://locker:p@#%2F1@" + s.Socket + "?quarantine=off",
		"redis+unix://locker:p@#%2F1@" + s.Socket + "?db=3&quarantine=off",
		"redis://locker:p@#%2F1@" + s.Addr + "?quarantine=off",
	} {
		if err := use(t, url); err != nil {
			t.Errorf("%s: %v", url, err)
		}
	}
	if err := use(t, "unix://locker:wrong@"+s.Socket); err == nil || !strings.Contains(err.Error(), "WRONGPASS") {
		t.Errorf("a wrong password: got %v, want WRONGPASS", err)
	}
}

func TestAQuorumOfServers(t *testing.T) {
	t.Parallel()
	var hosts []string
	var servers []*testserver.Redis
	for i := range 3 {
		s := testserver.StartRedis(t, testserver.RedisOptions{Args: []string{"--requirepass", fmt.Sprint("p", i)}})
		hosts, servers = append(hosts, s.Addr), append(servers, s)
	}
	passwords := func(target *storeurl.URL) {
		for i, n := range target.Servers() {
			n.Password = fmt.Sprint("p", i)
		}
	}
	if err := use(t, "redlock://"+strings.Join(hosts, ",")+"?quarantine=off", passwords); err != nil {
		t.Errorf("a quorum of three: %v", err)
	}
	dead := testserver.StartProxy(t, hosts[2])
	dead.Refuse()
	if err := refusedQuorum(t, "redlock://"+strings.Join(append(hosts[:2:2], dead.Addr), ",")+"?quarantine=off", passwords); !strings.Contains(err.Error(), "configuration") {
		t.Errorf("other servers than before: got %v, want that the configuration is another", err)
	}
	for i := range 2 {
		c := servers[i].Client() // make these servers forget the quorum's configuration
		for _, command := range [][]any{{"AUTH", fmt.Sprint("p", i)}, {"DEL", "pawl.quorum:lock:"}} {
			if _, err := c.Do(t.Context(), command...); err != nil {
				t.Fatal(err)
			}
		}
	}
	same := "localhost" + strings.TrimPrefix(hosts[0], "127.0.0.1")
	// Kill the third node, so that both names must respond. With a majority of other responses, Open
	// would not wait for the last one.
	servers[2].Kill()
	if err := refusedQuorum(t, "redlock://"+hosts[0]+","+same+","+hosts[2], func(target *storeurl.URL) {
		for _, n := range target.Servers() {
			n.Password = "p0"
		}
	}); !strings.Contains(err.Error(), "same server") {
		t.Errorf("a server under two names: got %v, want ErrInvalid that says so", err)
	}
}

// refusedQuorum wants Open to refuse raw as invalid, and returns that error. Open asks the
// servers for only a second, and opens the quorum unchecked if they are silent.
func refusedQuorum(t *testing.T, raw string, passwords func(*storeurl.URL)) (err error) {
	t.Helper()
	target, err := open.Parse(raw)
	if err != nil {
		t.Fatal(err)
	}
	passwords(target)
	polltest.RetryIfSlow(t, "Open of "+raw, time.Second, func() error {
		var b driver.Backend
		if b, err = target.Open(); err == nil {
			b.Close()
			return errors.New("got a quorum, want ErrInvalid")
		}
		return nil
	})
	if !errors.Is(err, driver.ErrInvalid) {
		t.Errorf("Open of %s: got %v, want ErrInvalid", raw, err)
	}
	return err
}

// The password changes while a lock is held, and every connection is cut.
func TestThePasswordIsReadForEachConnection(t *testing.T) {
	t.Parallel()
	s := testserver.StartRedis(t, testserver.RedisOptions{Args: []string{"--user", "locker", "on", ">old", "~*", "&*", "+@all"}})
	file := filepath.Join(t.TempDir(), "password")
	write := func(password string) {
		if err := os.WriteFile(file, []byte(password), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("old")
	target, err := open.Parse("redis://locker@" + s.Addr)
	if err != nil {
		t.Fatal(err)
	}
	target.Refresh = func() (string, error) { b, err := os.ReadFile(file); return string(b), err }
	b, err := target.Open()
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	c := driver.Claim{Key: "k", ID: driver.NewIdentity("me").Next(), Weight: 1, Capacity: 1, TTL: time.Minute}
	if c.Grant, err = b.Acquire(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	s.Do("ACL", "SETUSER", "locker", "resetpass", ">new")
	if _, err := b.Renew(t.Context(), c); err != nil {
		t.Errorf("Renew on a connection from before: %v", err)
	}
	s.Do("CLIENT", "KILL", "USER", "locker", "SKIPME", "yes")
	var refused error
	for range 10 { // the first attempts fail on closed connections
		if _, refused = b.Renew(t.Context(), c); refused == nil || errors.Is(refused, driver.ErrRefused) || errors.Is(refused, driver.ErrLost) {
			break
		}
	}
	if !errors.Is(refused, driver.ErrRefused) || errors.Is(refused, driver.ErrLost) {
		t.Errorf("Renew with the old password: got %v, want ErrRefused", refused)
	}
	write("new")
	if g, err := b.Renew(t.Context(), c); err != nil || g.Token != c.Grant.Token {
		t.Errorf("Renew with the new password: got %+v, %v, want the same grant", g, err)
	}
}
