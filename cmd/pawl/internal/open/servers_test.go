package open_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/cmd/pawl/internal/stores/database"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/polltest"
	"github.com/pawlock/pawl/internal/testserver"
	"github.com/pawlock/pawl/internal/wire"
	"github.com/pawlock/pawl/sqlstore"
	"github.com/pawlock/pawl/storeurl"
)

// use opens raw and takes a lock, and does so again over a wire that can be made to
// fail.
func use(t *testing.T, raw string, change ...func(*storeurl.URL)) error {
	t.Helper()
	target, err := open.Parse(raw)
	if err != nil {
		t.Fatalf("Parse(%q): %v", raw, err)
	}
	for _, set := range change {
		set(target)
	}
	if err := take(t, target); err != nil {
		return err
	}
	var wires []*wire.Wire
	err = take(t, open.Over(target, func() *wire.Wire {
		w := new(wire.Wire)
		w.Delay(wire.Replies, time.Millisecond)
		wires = append(wires, w)
		return w
	}))
	used := 0
	for _, w := range wires {
		if w.Struck().Delayed[wire.Replies] > 0 {
			used++
		}
		w.Close()
	}
	if err == nil && (len(wires) < len(target.Nodes) || len(wires) > 0 && 2*used <= len(wires)) { // a quorum does not wait for its last server
		t.Errorf("%s: got answers over %d of %d wires, want a wire for each server, and answers over most", raw, used, len(wires))
	}
	return err
}

// take takes a lock twice over: with a hand-over, so that calls have to come through
// as well.
func take(t *testing.T, target *storeurl.URL) error {
	t.Helper()
	b, err := target.Open()
	if err != nil {
		return err
	}
	defer b.Close()
	ids := driver.NewIdentity("me")
	claim := func() driver.Claim {
		return driver.Claim{Key: "k", ID: ids.Next(), Weight: 1, Capacity: 1, TTL: 10 * time.Second}
	}
	first, second := claim(), claim()
	if err := answer(t, func(ctx context.Context) (err error) { first.Grant, err = b.Acquire(ctx, first); return err }); err != nil {
		return err
	}
	second.Queue = b.Traits().Fair
	time.AfterFunc(50*time.Millisecond, func() { b.Release(t.Context(), first) }) // or it ends with its TTL
	err = answer(t, func(ctx context.Context) (err error) {
		for {
			second.Grant, err = b.Acquire(ctx, second)
			var held *driver.HeldError
			if !errors.As(err, &held) {
				return err
			}
			if err = b.Wait(ctx, second, held); err != nil {
				return err
			}
		}
	})
	if err != nil {
		return err
	}
	if second.Grant.Token <= first.Grant.Token {
		t.Errorf("%s: the second token is %d, want more than %d", target, second.Grant.Token, first.Grant.Token)
	}
	sent := 0
	return answer(t, func(ctx context.Context) error {
		err := b.Release(ctx, second)
		if sent++; sent > 1 && errors.Is(err, driver.ErrLost) {
			return nil // the one before has arrived
		}
		return err
	})
}

// answer returns what the server says to a request. A backend gives up on a silent server after
// its own timeout, and leaves it to the core to ask again. So a slow failure is no answer yet.
func answer(t *testing.T, request func(context.Context) error) (err error) {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	for range 4 {
		sent := time.Now()
		if err = request(ctx); err == nil || ctx.Err() != nil || time.Since(sent) < 250*time.Millisecond {
			break
		}
	}
	return err
}

// refusedQuorum waits until Open refuses raw as invalid, and returns that error. Open asks the
// servers for only a second, and opens the quorum unchecked if they are silent.
func refusedQuorum(t *testing.T, raw string, passwords func(*storeurl.URL)) (err error) {
	t.Helper()
	target, err := open.Parse(raw)
	if err != nil {
		t.Fatal(err)
	}
	passwords(target)
	polltest.Until(t, "the refusal of "+raw, func() bool {
		var b driver.Backend
		if b, err = target.Open(); err == nil {
			b.Close()
		}
		return errors.Is(err, driver.ErrInvalid)
	})
	return err
}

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
		{"rediss://" + lax.Addr + "?ca=" + certs.ServerKey, "has no certificate"},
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

// A tardy connection writes so late that a server's refusal of the handshake comes first.
type tardy struct{ net.Conn }

func (c tardy) Write(b []byte) (int, error) {
	time.Sleep(50 * time.Millisecond)
	return c.Conn.Write(b)
}

func TestSentinels(t *testing.T) {
	t.Parallel()
	certs := testserver.NewCertificates(t)
	s := testserver.StartSentinel(t, testserver.SentinelOptions{
		Replicas: 1, Sentinels: 1,
		Server: testserver.RedisOptions{TLS: certs, Args: []string{
			"--user", "locker", "on", ">p1", "~*", "&*", "+@all", "--user", "default", "on", "nopass", "~*", "&*", "+@all"}},
		Auth: []string{"user watcher on >p2 +@all ~* &*", "user default on nopass +@all ~* &*"},
	})
	query := "?ca=" + certs.CA + "&cert=" + certs.ClientCert + "&key=" + certs.ClientKey
	servers := "127.0.0.1:1," + s.Addrs()[0] // one of them may be down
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
	keys = slices.DeleteFunc(keys, func(key any) bool { return strings.HasPrefix(key.(string), "pawl.done:") })
	if len(keys) != 1 {
		t.Errorf("database 2: got %q beside the receipts, want the fence of a lock", keys)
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
		"unix://locker:p@#%2F1@" + s.Socket,
		"redis+unix://locker:p@#%2F1@" + s.Socket + "?db=3",
		"redis://locker:p@#%2F1@" + s.Addr,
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
	if err := use(t, "redlock://"+strings.Join(hosts, ","), passwords); err != nil {
		t.Errorf("a quorum of three: %v", err)
	}
	if err := refusedQuorum(t, "redlock://"+strings.Join(append(hosts[:2:2], "127.0.0.1:1"), ","), passwords); !strings.Contains(err.Error(), "configuration") {
		t.Errorf("other servers than before: got %v, want that the configuration is another", err)
	}
	for i := range 2 {
		c := servers[i].Client() // which forget the configuration
		for _, command := range [][]any{{"AUTH", fmt.Sprint("p", i)}, {"DEL", "pawl.quorum:lock:"}} {
			if _, err := c.Do(t.Context(), command...); err != nil {
				t.Fatal(err)
			}
		}
	}
	same := "localhost" + strings.TrimPrefix(hosts[0], "127.0.0.1")
	// The third node is down, so both names must answer. With a majority, Open would not wait for the last.
	servers[2].Kill()
	if err := refusedQuorum(t, "redlock://"+hosts[0]+","+same+","+hosts[2], func(target *storeurl.URL) {
		for _, n := range target.Servers() {
			n.Password = "p0"
		}
	}); !strings.Contains(err.Error(), "same server") {
		t.Errorf("a server under two names: got %v, want ErrInvalid that says so", err)
	}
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
	for range 10 { // the first ones find their connections closed
		if _, refused = b.Renew(t.Context(), c); errors.Is(refused, driver.ErrRefused) {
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

func TestEtcdClusters(t *testing.T) {
	t.Parallel()
	certs := testserver.NewCertificates(t)
	secure := testserver.StartEtcd(t, testserver.EtcdOptions{TLS: certs})[0]
	plain := testserver.SharedEtcd(t, false)
	pair := "?ca=" + certs.CA + "&cert=" + certs.ClientCert + "&key=" + certs.ClientKey
	for _, url := range []string{
		"etcd://" + plain.Addr,
		"etcd://127.0.0.1:1," + plain.Addr + "//some/prefix/", // one of them may be down
		"etcds://" + secure.Addr + pair,
	} {
		if err := use(t, url); err != nil {
			t.Errorf("%s: %v", url, err)
		}
	}
	for url, want := range map[string]string{
		"etcds://" + secure.Addr:                            "authority",
		"etcds://" + secure.Addr + "?ca=" + certs.CA:        "", // which of them tells differs
		"etcds://" + plain.Addr + "?ca=" + certs.CA:         "handshake",
		"etcd://locker:@" + plain.Addr:                      "PAWL_PASSWORD",
		"etcd://:MARKER@" + plain.Addr:                      "with a user",
		"etcds://" + secure.Addr + "?ca=" + certs.ServerKey: "has no certificate",
	} {
		if err := use(t, url); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "MARKER") {
			t.Errorf("%s: got error %v, want %q, without the password", url, err, want)
		}
	}

	// With users: one that may write below a prefix and nowhere else.
	server := testserver.StartEtcd(t, testserver.EtcdOptions{})[0]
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

func TestEnsembles(t *testing.T) {
	t.Parallel()
	server := testserver.SharedZooKeeper(t)
	for _, url := range []string{
		"zk://" + server.Addr,
		"zk://127.0.0.1:1," + server.Addr + "/some/root", // one of them may be down
		"zk://locker:p%40@" + server.Addr + "/guarded?session=20s&tick=100ms",
	} {
		if err := use(t, url); err != nil {
			t.Errorf("%s: %v", url, err)
		}
	}
	target, err := open.Parse("zks://" + server.Addr)
	if err != nil {
		t.Fatal(err)
	}
	if err := open.Look(t.Context(), target, time.Minute); !errors.Is(err, driver.ErrUnsupported) {
		t.Errorf("a look at a server without TLS: got %v, want ErrUnsupported", err)
	}
	for _, root := range []string{"/guarded", "/guarded/new"} { // it may not read a node, or make one
		err = use(t, "zk://locker:MARKER@"+server.Addr+root)
		if !errors.Is(err, driver.ErrRefused) || strings.Contains(err.Error(), "MARKER") {
			t.Errorf("a wrong password for %s: got %v, want ErrRefused, without the password", root, err)
		}
	}
	if err := use(t, "zk://"+server.Addr+"/root", func(target *storeurl.URL) { target.Password, target.HasPassword = "p", true }); err == nil {
		t.Error("a password without a user: got no error")
	}
}

func TestNATSServers(t *testing.T) {
	t.Parallel()
	server := testserver.SharedNATS(t)
	for _, url := range []string{
		"nats://" + server.Addr,
		"nats://127.0.0.1:1," + server.Addr + "?replicas=1", // one of them may be down
	} {
		if err := use(t, url); err != nil {
			t.Errorf("%s: %v", url, err)
		}
	}
	if err := use(t, "nats://127.0.0.1:1"); !errors.Is(err, driver.ErrRefused) {
		t.Errorf("a server that is down: got %v, want ErrRefused", err)
	}
	if err := use(t, "nats://:MARKER@"+server.Addr); err == nil || strings.Contains(err.Error(), "MARKER") {
		t.Errorf("a password without a user: got %v, want an error without it", err)
	}
	without := testserver.StartNATS(t, 1, "-js=false")[0]
	if err := use(t, "nats://"+without.Addr); !errors.Is(err, driver.ErrUnsupported) || !strings.Contains(err.Error(), "-js") {
		t.Errorf("a server without JetStream: got %v, want ErrUnsupported that names -js", err)
	}
}

// Each way in which NATS knows its users, and a wrong one.
func TestNATSUsers(t *testing.T) {
	t.Parallel()
	certs := testserver.NewCertificates(t)
	operator, good, bad := natsOperator(t)
	for name, test := range map[string]struct {
		args         []string
		right, wrong string // the URL, with ADDR for the address
	}{
		"password":    {[]string{"--user", "locker", "--pass", "p@1"}, "locker:p%401@ADDR", "locker:MARKER@ADDR"},
		"token":       {[]string{"--auth", "secret"}, "secret@ADDR", "MARKER@ADDR"},
		"credentials": {[]string{"-c", operator}, "ADDR?creds=" + good, "ADDR?creds=" + bad},
		"TLS": {[]string{"--tlsverify", "--tlscert", certs.ServerCert, "--tlskey", certs.ServerKey, "--tlscacert", certs.CA},
			"ADDR?ca=" + certs.CA + "&cert=" + certs.ClientCert + "&key=" + certs.ClientKey, "ADDR?ca=" + certs.CA},
	} {
		t.Run(name, func(t *testing.T) {
			addr := testserver.StartNATS(t, 1, test.args...)[0].Addr
			if err := use(t, "nats://"+strings.Replace(test.right, "ADDR", addr, 1)); err != nil {
				t.Errorf("the right user: %v", err)
			}
			if err := use(t, "nats://"+strings.Replace(test.wrong, "ADDR", addr, 1)); !errors.Is(err, driver.ErrRefused) || strings.Contains(err.Error(), "MARKER") {
				t.Errorf("a wrong user: got %v, want ErrRefused, without the password", err)
			}
		})
	}
}

// natsOperator writes the configuration of a server that knows its users by their
// credentials, and two such files. The server knows the account of the first one alone.
func natsOperator(t *testing.T) (config, good, bad string) {
	t.Helper()
	must := func(err error) {
		if err != nil {
			t.Helper()
			t.Fatal(err)
		}
	}
	key := func(create func() (nkeys.KeyPair, error)) (nkeys.KeyPair, string) {
		pair, err := create()
		must(err)
		public, err := pair.PublicKey()
		must(err)
		return pair, public
	}
	operator, operatorID := key(nkeys.CreateOperator)
	operatorText, err := jwt.NewOperatorClaims(operatorID).Encode(operator)
	must(err)
	account := func(storage int64) (pair nkeys.KeyPair, id, text string) {
		pair, id = key(nkeys.CreateAccount)
		claims := jwt.NewAccountClaims(id)
		claims.Limits.JetStreamLimits.DiskStorage = storage
		text, err := claims.Encode(operator)
		must(err)
		return pair, id, text
	}
	dir := t.TempDir()
	credentials := func(name string, account nkeys.KeyPair) string {
		user, id := key(nkeys.CreateUser)
		text, err := jwt.NewUserClaims(id).Encode(account)
		must(err)
		seed, err := user.Seed()
		must(err)
		file, err := jwt.FormatUserConfig(text, seed)
		must(err)
		must(os.WriteFile(filepath.Join(dir, name), file, 0o600))
		return filepath.Join(dir, name)
	}
	_, systemID, system := account(0)
	locker, lockerID, lockerText := account(jwt.NoLimit)
	stranger, _, _ := account(jwt.NoLimit)
	config = filepath.Join(dir, "server.conf")
	must(os.WriteFile(config, fmt.Appendf(nil, "operator: %s\nsystem_account: %s\nresolver: MEMORY\nresolver_preload: {%s: %s, %s: %s}\n",
		operatorText, systemID, systemID, system, lockerID, lockerText), 0o600))
	return config, credentials("good.creds", locker), credentials("bad.creds", stranger)
}

// A database says what it lacks. Of several servers only one takes writes.
func TestPostgresServers(t *testing.T) {
	t.Parallel()
	replica, primary := testserver.StartPostgres(t).Addr, testserver.StartPostgres(t).Addr
	urls := "postgres://USER@" + replica + ",127.0.0.1:1," + primary + "/postgres?sslmode=disable"
	admin := strings.Replace(urls, "USER", "postgres", 1)
	run := func(addr string, statements ...string) {
		t.Helper()
		target, err := open.Parse("postgres://postgres@" + addr + "/postgres?sslmode=disable")
		if err != nil {
			t.Fatal(err)
		}
		db, _, err := database.Dial(target)
		if err != nil {
			t.Fatal(err)
		}
		defer db.Close()
		for _, s := range statements {
			if _, err := db.ExecContext(t.Context(), s); err != nil {
				t.Fatalf("%s: %v", s, err)
			}
		}
	}
	run(replica, "ALTER SYSTEM SET default_transaction_read_only = on", "SELECT pg_reload_conf()")
	if err := use(t, admin); !errors.Is(err, driver.ErrUnsupported) || !strings.Contains(err.Error(), "pawl sql") {
		t.Errorf("no tables: got %v, want ErrUnsupported that names pawl sql", err)
	}
	run(primary, sqlstore.Migration(sqlstore.PostgreSQL), "CREATE ROLE locker LOGIN", "GRANT SELECT ON pawl_lock TO locker")
	if err := use(t, admin); err != nil {
		t.Errorf("a lock on the server that takes writes: %v", err)
	}
	for _, user := range []string{"locker", "nobody"} {
		if err := use(t, strings.Replace(urls, "USER", user, 1)); !errors.Is(err, fs.ErrPermission) || !errors.Is(err, driver.ErrRefused) {
			t.Errorf("the user %s: got %v, want that it has no permission", user, err)
		}
	}
}

func TestSQLiteFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := use(t, "sqlite://"+dir+"/missing/locks.db"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("no directory: got %v, want ErrNotExist", err)
	}
	// Several processes begin a file at once.
	target, err := open.Parse("sqlite://" + dir + "/locks.db")
	if err != nil {
		t.Fatal(err)
	}
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			b, err := target.Open()
			if err != nil {
				t.Error(err)
				return
			}
			defer b.Close()
			if _, err := b.Inspect(t.Context(), "k", 1); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
}
