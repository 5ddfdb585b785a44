package nats_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/retry"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/nats"
	"github.com/pawlock/pawl/storeurl"
)

// A cluster has the bucket on all its servers. Its methods number them from the bucket's first
// leader, which is 0.
type cluster struct {
	peers   testserver.Peers
	servers []*testserver.NATS
	leader  int
}

func startCluster(t *testing.T, n int, config string) *cluster {
	c, path := new(cluster), filepath.Join(t.TempDir(), "nats.conf")
	must(t, os.WriteFile(path, []byte("debug: false\n"+config+"\n"), 0o600))
	c.servers = testserver.StartNATSOn(t, &c.peers, n, "-c", path)
	awaitRoutes(t, c.servers)
	js, err := jetstream.New(dial(t, c.servers[0].Addr))
	must(t, err)
	awaitGrant(t, nats.New(js.Conn(), &nats.Options{Replicas: n}))
	polltest.UntilNil(t, "all servers have the bucket", func() error {
		bucket, err := js.Stream(t.Context(), "KV_pawl")
		if err != nil {
			return err
		}
		for _, replica := range bucket.CachedInfo().Cluster.Replicas {
			if !replica.Current {
				return fmt.Errorf("%s lags", replica.Name)
			}
		}
		_, err = fmt.Sscanf(bucket.CachedInfo().Cluster.Leader, "n%d", &c.leader)
		return err
	})
	return c
}

func (c *cluster) index(i int) int { return (c.leader + i) % len(c.servers) }

func (c *cluster) addr(i int) string { return c.servers[c.index(i)].Addr }

// try tries key for at most d.
func try(t *testing.T, b driver.Backend, key string, d time.Duration) error {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	_, err := b.Acquire(ctx, mutex(key))
	return err
}

func awaitGrant(t *testing.T, b driver.Backend) {
	t.Helper()
	polltest.UntilNil(t, "a grant", func() error { return try(t, b, testserver.Unique(), 2*time.Second) })
}

// own connects to the first of addrs. It calls beforeDial before each later dial, unless that is nil.
func own(t *testing.T, beforeDial func(b *nats.Owned, addr string) error, addrs ...string) *nats.Owned {
	var connected atomic.Pointer[nats.Owned]
	dialer := dialFunc(func(network, addr string) (net.Conn, error) {
		if b := connected.Load(); b != nil && beforeDial != nil {
			if err := beforeDial(b, addr); err != nil {
				return nil, err
			}
		}
		return net.Dial(network, addr)
	})
	b, err := nats.Own("nats://"+strings.Join(addrs, ",nats://"), natsgo.DontRandomize(), natsgo.Timeout(noHurry), natsgo.SetCustomDialer(dialer))
	must(t, err)
	connected.Store(b)
	t.Cleanup(func() {
		_ = b.CancelCheck()
		b.Conn.Close()
	})
	return b
}

type dialFunc func(network, addr string) (net.Conn, error)

func (f dialFunc) Dial(network, addr string) (net.Conn, error) { return f(network, addr) }

func hasStayed(t *testing.T, nc *natsgo.Conn) {
	t.Helper()
	if status, n := nc.Status(), nc.Stats().Reconnects; status != natsgo.CONNECTED || n > 0 {
		t.Errorf("got the status %v after %d reconnects, want the first connection", status, n)
	}
}

// The leader and one more of five servers lose the other three.
func TestAClientLeavesAServerThatIsCutOffFromItsPeers(t *testing.T) {
	t.Parallel()
	certs := testserver.NewCertificatesWithoutIP(t)
	c := startCluster(t, 5, fmt.Sprintf("allow_non_tls: true\ntls { cert_file: %q, key_file: %q, timeout: 60 }", certs.ServerCert, certs.ServerKey))

	// This holder knows the other servers only by their advertised addresses, which the certificate lacks.
	byName, err := storeurl.Open("tls://"+strings.Replace(c.addr(0), "127.0.0.1", "localhost", 1)+"?ca="+certs.CA, nats.Opener())
	must(t, err)
	t.Cleanup(func() { byName.Close() })
	holder, err := pawl.New(byName, &pawl.Options{TTL: time.Minute, RenewEvery: time.Second})
	must(t, err)
	t.Cleanup(func() { holder.Close() })
	lease, err := holder.Mutex("held").Acquire(t.Context())
	must(t, err)

	balancer := testserver.StartProxy(t, c.addr(1))
	balanced := own(t, only(balancer.Addr), balancer.Addr)
	pending, supplied := own(t, nil, c.addr(1), c.addr(0), c.addr(2)), dial(t, c.addr(1))
	c.peers.CutOff(c.index(0), c.index(1))
	cut := time.Now()
	balancer.Retarget(c.addr(3))

	t.Run("a pending request", func(t *testing.T) {
		t.Parallel()
		// The old leader answers reads, and never this write. If it has stepped down, the error differs.
		if err := try(t, pending, "pending", noHurry); errors.Is(err, context.DeadlineExceeded) || errors.Is(err, natsgo.ErrDisconnected) && !retry.Disconnected(err) {
			t.Errorf("got %v, want a broken connection, after which the client retries", err)
		}
		awaitGrant(t, pending)
	})
	t.Run("the next server is cut off too", func(t *testing.T) {
		t.Parallel()
		b := own(t, nil, c.addr(1), c.addr(0), c.addr(2))
		polltest.Until(t, "a reconnect", func() bool {
			b.Check()
			return b.Conn.ConnectedAddr() != c.addr(1)
		})
		polltest.Until(t, "a connection", b.Conn.IsConnected)
		if got := b.Conn.ConnectedAddr(); got == c.addr(0) || got == c.addr(1) {
			t.Errorf("got %s, want a server of the majority", got)
		}
	})
	t.Run("only write conflicts", func(t *testing.T) {
		t.Parallel()
		b := own(t, nil, c.addr(0), c.addr(2))
		polltest.Until(t, "a reconnect", func() bool {
			b.NoteWrite(&jetstream.APIError{ErrorCode: jetstream.JSErrCodeStreamWrongLastSequenceConstant})
			return b.Conn.Stats().Reconnects > 0
		})
	})
	t.Run("short timeouts behind a load balancer", func(t *testing.T) {
		t.Parallel()
		polltest.Until(t, "a reconnect", func() bool {
			_ = try(t, balanced, testserver.Unique(), 300*time.Millisecond)
			return balanced.Conn.Stats().Reconnects > 0
		})
		awaitGrant(t, balanced)
	})
	t.Run("a holder over TLS", func(t *testing.T) {
		t.Parallel()
		polltest.Until(t, "a renewal", func() bool {
			must(t, lease.Check(0))
			return lease.Deadline().After(cut.Add(time.Minute))
		})
		t.Logf("renewed %v after the cut", time.Since(cut))
		must(t, storetest.Release(t.Context(), lease))
	})
	t.Run("the first try of a new client", func(t *testing.T) {
		t.Parallel()
		awaitGrant(t, nats.New(dial(t, c.addr(2)), nil))
		stranded := nats.New(dial(t, c.addr(1)), nil)
		polltest.Until(t, "the minority reports that it has no leader", func() bool {
			_, err := stranded.Inspect(t.Context(), "free", driver.Query{AllowStale: true})
			return errors.As(err, new(*jetstream.APIError))
		})
		polltest.UntilNil(t, "a try that no freeze delays", func() error {
			b, began := own(t, nil, c.addr(1), c.addr(2)), time.Now()
			err := try(t, b, testserver.Unique(), noHurry)
			if err != nil && !retry.Disconnected(err) && time.Since(began) < 3*time.Second {
				t.Fatalf("got %v, want a grant through another server", err)
			}
			return err
		})
	})
	t.Run("but not the caller's connection", func(t *testing.T) {
		t.Parallel()
		awaitGrant(t, nats.New(dial(t, c.addr(2)), nil))
		if err := try(t, nats.New(supplied, nil), "free", 5*time.Second); err == nil || errors.Is(err, driver.ErrHeld) {
			t.Errorf("got %v, want an outage", err)
		}
		hasStayed(t, supplied)
	})
}

// only makes all addresses but one unreachable, as those of containers are from outside.
func only(reachable string) func(*nats.Owned, string) error {
	return func(_ *nats.Owned, addr string) error {
		if addr != reachable {
			return os.ErrDeadlineExceeded
		}
		return nil
	}
}

func TestAClientStaysAlthoughAnotherServerCanWrite(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, "")
	front := testserver.StartProxy(t, c.addr(2))
	stranger := testserver.StartNATS(t, 1)[0].Addr
	awaitGrant(t, nats.New(dial(t, stranger), nil))
	clients := map[string]*nats.Owned{
		"it is closed during the check":          own(t, func(b *nats.Owned, _ string) error { return b.CancelCheck() }, c.addr(1), c.addr(0)),
		"one of its other writes succeeds":       own(t, func(b *nats.Owned, _ string) error { b.NoteWrite(nil); return nil }, c.addr(1), c.addr(0)),
		"its own server does not answer pings":   own(t, nil, front.Addr, c.addr(0)),
		"the other server is not in its cluster": own(t, only(stranger), c.addr(1), stranger),
	}
	c.peers.CutOff(c.index(1))
	front.Blackhole()
	for name, b := range clients {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b.Check()
			hasStayed(t, b.Conn)
		})
	}
}

// A reconnect would try the unreachable advertised addresses, and short leases would expire meanwhile.
func TestAClientBehindOneAddressStaysWhileTheLeaderStalls(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, "")
	b := own(t, only(c.addr(1)), c.addr(1))
	client, err := pawl.New(b, &pawl.Options{TTL: time.Minute, RenewEvery: time.Second})
	must(t, err)
	defer client.Close()
	var leases []*pawl.Lease
	for i := range 5 {
		lease, err := client.Mutex(fmt.Sprint(i)).Acquire(t.Context())
		must(t, err)
		leases = append(leases, lease)
	}
	c.servers[c.leader].Stop()
	for began := time.Now(); time.Since(began) < 3700*time.Millisecond; {
		_ = try(t, b, testserver.Unique(), 100*time.Millisecond) // each timeout makes the server a suspect
	}
	c.servers[c.leader].Continue()
	awaitGrant(t, b)
	hasStayed(t, b.Conn)
	for _, lease := range leases {
		must(t, lease.Check(0))
	}
}

func TestWithoutAMajorityNoKeyIsHeldAndNoClientMoves(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, "")
	b := own(t, nil, c.addr(0), c.addr(1), c.addr(2))
	c.peers.CutOff(0)
	c.peers.CutOff(1)
	var checking sync.WaitGroup
	checking.Go(b.Check)
	for range 2 { // the leader rejects the second write, because the first is in flight
		if err := try(t, b, "free", 2*time.Second); err == nil || errors.Is(err, driver.ErrHeld) {
			t.Errorf("got %v, want an outage", err)
		}
	}
	checking.Wait()
	hasStayed(t, b.Conn)
}

func TestContentionOnASlowClusterIsNoStoreError(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, "")
	rivals := []driver.Backend{nats.New(dial(t, c.addr(0)), nil), nats.New(dial(t, c.addr(0)), nil)}
	polltest.Until(t, "a run that is too short for an election", func() bool {
		key, began, results := testserver.Unique(), time.Now(), make([]error, len(rivals))
		c.peers.CutOff(c.leader)
		var tries sync.WaitGroup
		for i, b := range rivals {
			tries.Go(func() { results[i] = try(t, b, key, 10*time.Second) })
		}
		time.Sleep(2 * time.Second)
		c.peers.Heal()
		tries.Wait()
		for winner, err := range results {
			if err == nil && errors.Is(results[1-winner], driver.ErrHeld) {
				return true
			}
		}
		if time.Since(began) < 3*time.Second {
			t.Fatalf("got %v, want one grant and one ErrHeld", results)
		}
		awaitGrant(t, rivals[0])
		return false
	})
}
