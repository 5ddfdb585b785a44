package etcd_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/etcd"
	"github.com/pawlock/pawl/internal/polltest"
	"github.com/pawlock/pawl/internal/testserver"
)

// lostBecause waits until the lease has ended, and checks why.
func lostBecause(t testing.TB, lease *pawl.Lease, reason string) {
	t.Helper()
	select {
	case <-lease.Context(t.Context()).Done():
	case <-time.After(patience):
		t.Fatalf("the holder was not told within %v", patience)
	}
	var lost *pawl.LostError
	if err := context.Cause(lease.Context(t.Context())); !errors.As(err, &lost) || lost.Reason != reason {
		t.Errorf("the holder was told %v, want a loss: %s", err, reason)
	}
}

func renewalLoses(t testing.TB, lease *pawl.Lease, reason string) {
	t.Helper()
	if err := lease.Renew(t.Context()); !errors.Is(err, pawl.ErrLost) {
		t.Fatalf("Renew: got %v, want ErrLost", err)
	}
	lostBecause(t, lease, reason)
}

// An operator ends the lease behind a lock. The holder is told at its next
// renewal, its Release says so, and the same client gets a new lease.
func TestARevokedLeaseIsLoss(t *testing.T) {
	releases(t, func(t *testing.T, current bool) {
		etcdctl := testserver.EtcdProgram(t, "etcdctl", current)
		server := testserver.StartEtcd(t, testserver.EtcdOptions{Current: current})[0]
		store := connect(t, server.Addr)
		b := etcd.New(store, nil)
		client := onRequest(t, b)
		lease := mustTry(t, client.Mutex("k"))
		before := lease.Token().Number
		kvs, err := store.Get(t.Context(), "k/", clientv3.WithPrefix())
		if err != nil || len(kvs.Kvs) != 1 {
			t.Fatalf("got %v, %v, want the key of one claim", kvs, err)
		}
		revoke(t, etcdctl, server.Addr, kvs.Kvs[0].Lease)
		renewalLoses(t, lease, driver.Expired)
		if err := lease.Release(t.Context()); !errors.Is(err, pawl.ErrLost) {
			t.Errorf("Release after that: got %v, want ErrLost", err)
		}
		lease = mustTry(t, client.Mutex("k"))
		if lease.Token().Number <= before {
			t.Errorf("token after that: got %d, want more than %d", lease.Token().Number, before)
		}
		if err := lease.Renew(t.Context()); err != nil {
			t.Errorf("Renew of the new lease: %v", err)
		}
		if err := lease.Release(t.Context()); err != nil {
			t.Error(err)
		}
		nothingLeft(t, store, b)
	})
}

// An operator deletes the key, and another gets the lock: the holder is told that
// at its next renewal, and nothing that it does touches the other.
func TestADeletedKeyIsLoss(t *testing.T) {
	t.Parallel()
	server := testserver.StartEtcd(t, testserver.EtcdOptions{})[0]
	store := connect(t, server.Addr)
	a := onRequest(t, etcd.New(store, nil))
	b := newClient(t, etcd.New(store, nil), time.Minute)
	first, alone := mustTry(t, a.Mutex("k")), mustTry(t, a.Mutex("alone"))
	if _, err := store.Delete(t.Context(), "", clientv3.WithPrefix()); err != nil {
		t.Fatal(err)
	}
	second := mustTry(t, b.Mutex("k"))
	renewalLoses(t, first, driver.Stolen)
	renewalLoses(t, alone, driver.Deleted)
	if err := first.Release(t.Context()); !errors.Is(err, pawl.ErrLost) {
		t.Errorf("Release of the first: got %v, want ErrLost", err)
	}
	if err := second.Renew(t.Context()); err != nil {
		t.Errorf("Renew of the second: %v", err)
	}
	if second.Token().Number <= first.Token().Number {
		t.Errorf("tokens: got %d after %d", second.Token().Number, first.Token().Number)
	}
}

// Somebody deletes or overwrites a holder's key, and its work ends before the next
// renewal: the release says so.
func TestDoTellsThatItsKeyWasTaken(t *testing.T) {
	t.Parallel()
	server := testserver.StartEtcd(t, testserver.EtcdOptions{})[0]
	store := connect(t, server.Addr)
	c := newClient(t, etcd.New(store, nil), time.Minute)
	for name, lock := range map[string]*pawl.Lock{"mutex": c.Mutex("k"), "semaphore": c.Semaphore("k", 2)} {
		for how, take := range map[string]func(key string) error{
			"deleted":     func(key string) error { _, err := store.Delete(t.Context(), key); return err },
			"overwritten": func(key string) error { _, err := store.Put(t.Context(), key, "x"); return err },
		} {
			err := lock.Do(t.Context(), func(_ context.Context, lease *pawl.Lease) error {
				kvs, err := store.Get(t.Context(), "k/", clientv3.WithPrefix())
				if err != nil || len(kvs.Kvs) != 1 {
					t.Fatalf("got %v, %v, want the key of one claim", kvs, err)
				}
				return take(string(kvs.Kvs[0].Key))
			})
			if !errors.Is(err, pawl.ErrLost) {
				t.Errorf("%s, %s: Do: got %v, want ErrLost", name, how, err)
			}
			if _, err := store.Delete(t.Context(), "k/", clientv3.WithPrefix()); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// The lease of a waiting claim ends. The claim must not be granted for its old place. It
// learns of the loss at once, and goes to the end of the queue.
func TestAWaiterWhoseLeaseEndsGoesToTheEnd(t *testing.T) {
	t.Parallel()
	server := testserver.StartEtcd(t, testserver.EtcdOptions{})[0]
	store := connect(t, server.Addr)
	b, ids := etcd.New(store, nil), driver.NewIdentity("t")
	holder, first, second := claim(ids), claim(ids), claim(ids)
	var err error
	if holder.Grant, err = b.Acquire(t.Context(), holder); err != nil {
		t.Fatal(err)
	}
	held := refused(t, b, first)
	refused(t, b, second)
	woken := make(chan error, 1)
	go func() { woken <- b.Wait(t.Context(), first, held) }()
	kvs, err := store.Get(t.Context(), "k/", clientv3.WithPrefix(), clientv3.WithSort(clientv3.SortByCreateRevision, clientv3.SortAscend))
	if err != nil || len(kvs.Kvs) != 3 {
		t.Fatalf("got %v, %v, want three claims", kvs, err)
	}
	if _, err := store.Revoke(t.Context(), clientv3.LeaseID(kvs.Kvs[1].Lease)); err != nil {
		t.Fatal(err)
	}
	select {
	case err := <-woken:
		if err != nil {
			t.Errorf("Wait: %v", err)
		}
	case <-time.After(patience):
		t.Fatal("Wait did not notice that its own claim had ended")
	}
	if held := refused(t, b, first); held.Place != 2 {
		t.Errorf("place after that: got %d, want 2, behind the one that was behind it", held.Place)
	}
	if err := b.Release(t.Context(), holder); err != nil {
		t.Fatal(err)
	}
	refused(t, b, first)
	if second.Grant, err = b.Acquire(t.Context(), second); err != nil {
		t.Errorf("Acquire of the next in the queue: %v", err)
	}
}

// The events for a waiter were compacted while it was cut off. It reads the queue again,
// and is served.
func TestCompactionWhileWaiting(t *testing.T) {
	releases(t, func(t *testing.T, current bool) {
		server := testserver.StartEtcd(t, testserver.EtcdOptions{Current: current})[0]
		store := connect(t, server.Addr)
		proxy := testserver.StartProxy(t, server.Addr)
		b, cutOff, ids := etcd.New(store, nil), etcd.New(connect(t, proxy.Addr), nil), driver.NewIdentity("t")
		holder, waiter := claim(ids), claim(ids)
		var err error
		if holder.Grant, err = b.Acquire(t.Context(), holder); err != nil {
			t.Fatal(err)
		}
		held := refused(t, cutOff, waiter)
		woken := make(chan error, 1)
		go func() { woken <- cutOff.Wait(t.Context(), waiter, held) }()
		polltest.Until(t, "it watches its key and the holder's", func() bool {
			resp, err := http.Get("http://" + server.Addr + "/metrics")
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			metrics, _ := io.ReadAll(resp.Body)
			return strings.Contains(string(metrics), "\netcd_debugging_mvcc_watcher_total 2\n")
		})
		proxy.Refuse()
		proxy.Cut()
		if err := b.Release(t.Context(), holder); err != nil {
			t.Fatal(err)
		}
		var revision int64
		for range 50 {
			resp, err := store.Put(t.Context(), "other", "x")
			if err != nil {
				t.Fatal(err)
			}
			revision = resp.Header.Revision
		}
		if _, err := store.Compact(t.Context(), revision, clientv3.WithCompactPhysical()); err != nil {
			t.Fatal(err)
		}
		proxy.Heal()
		select {
		case err := <-woken:
			if err != nil {
				t.Errorf("Wait: %v", err)
			}
		case <-time.After(patience):
			t.Fatal("Wait slept through a release that has been compacted")
		}
		if waiter.Grant, err = cutOff.Acquire(t.Context(), waiter); err != nil {
			t.Errorf("Acquire after that: %v", err)
		}
	})
}

// The answer to an Acquire is lost after the store has granted it: the same claim
// finds its grant, and a withdrawal leaves nothing.
func TestAGrantWhoseAnswerWasLostIsFound(t *testing.T) {
	t.Parallel()
	server := testserver.StartEtcd(t, testserver.EtcdOptions{})[0]
	store := connect(t, server.Addr)
	ids := driver.NewIdentity("t")
	for n := range 12 { // the answer that is lost is to the exchange n/2
		proxy := testserver.StartProxy(t, server.Addr)
		client := connect(t, proxy.Addr)
		await(t, client)
		b := etcd.New(client, nil)
		for _, again := range []bool{true, false} {
			c := claim(ids)
			c.Queue = n%2 == 1
			proxy.Delay(testserver.Replies, 20*time.Millisecond)
			heal := dropAfter(time.Duration(n/2)*10*time.Millisecond, proxy, testserver.Replies)
			ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
			g, err := b.Acquire(ctx, c)
			cancel()
			heal()
			await(t, client)
			if again {
				found, err2 := b.Acquire(t.Context(), c)
				if err2 != nil || err == nil && found.Token != g.Token {
					t.Errorf("Acquire again after %v: got %+v, %v, want the grant", err, found, err2)
				}
				c.Grant = found
			} else if err == nil {
				c.Grant = g
			}
			if err := b.Release(t.Context(), c); err != nil {
				t.Errorf("Release: %v", err)
			}
			nothingLeft(t, store, b)
		}
	}
}

// The store deletes the claim and the answer is lost, or never learns of the
// release: repeating it is right in both cases, and leaves nothing.
func TestAReleaseIsRepeatedUntilItIsConfirmed(t *testing.T) {
	t.Parallel()
	server := testserver.StartEtcd(t, testserver.EtcdOptions{})[0]
	store := connect(t, server.Addr)
	for _, lost := range []testserver.Direction{testserver.Requests, testserver.Replies} {
		proxy := testserver.StartProxy(t, server.Addr)
		client := connect(t, proxy.Addr)
		b, c := etcd.New(client, nil), claim(driver.NewIdentity("t"))
		var err error
		if c.Grant, err = b.Acquire(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		proxy.Delay(testserver.Replies, 20*time.Millisecond)
		heal := dropAfter(0, proxy, lost)
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		if err := b.Release(ctx, c); err == nil {
			t.Log("the release was answered before the line was cut")
		}
		cancel()
		heal()
		await(t, client)
		if err := b.Release(t.Context(), c); err != nil && !errors.Is(err, driver.ErrLost) {
			t.Errorf("Release again: got %v, want nil, or ErrLost if the first one was carried out", err)
		}
		nothingLeft(t, store, b)
	}
}

// A try whose context ends on the way leaves neither a key nor a lease, and
// nobody is blocked by it.
func TestATryWhoseContextEndsLeavesNothing(t *testing.T) {
	t.Parallel()
	server := testserver.StartEtcd(t, testserver.EtcdOptions{})[0]
	store := connect(t, server.Addr)
	b := etcd.New(store, nil)
	client := newClient(t, b, time.Minute)
	mustRelease(t, mustTry(t, client.Mutex("k")))
	for n := range 40 {
		ctx, cancel := context.WithTimeout(t.Context(), time.Duration(n)*200*time.Microsecond)
		lease, err := client.Mutex("k").TryAcquire(ctx)
		cancel()
		if err == nil {
			mustRelease(t, lease)
		}
	}
	if err := client.Close(); err != nil { // waits for what is being withdrawn
		t.Fatal(err)
	}
	nothingLeft(t, store, b)
}

// A TTL is rounded up to what the server counts in, and never below its minimum,
// and the grant tells.
func TestTheGrantTellsTheTTLOfTheStore(t *testing.T) {
	t.Parallel()
	quick := testserver.StartEtcd(t, testserver.EtcdOptions{})[0]
	slow := testserver.StartEtcd(t, testserver.EtcdOptions{Args: []string{"--heartbeat-interval", "500", "--election-timeout", "5000"}})[0]
	for _, x := range []struct {
		server    *testserver.Etcd
		ask, want time.Duration
	}{
		{quick, 2 * time.Second, 2 * time.Second},
		{quick, 2*time.Second + 1, 3 * time.Second},
		{quick, 90500 * time.Millisecond, 91 * time.Second},
		{slow, 2 * time.Second, 8 * time.Second},
	} {
		b, c := etcd.New(connect(t, x.server.Addr), nil), claim(driver.NewIdentity("t"))
		c.TTL = x.ask
		for _, what := range []string{"Acquire", "Acquire again", "Renew"} {
			var err error
			if c.Key, c.Grant = what+x.ask.String(), (driver.Grant{}); what != "Acquire" {
				long := c // so that the claim is still there, however slow the machine is
				long.TTL = time.Hour
				if c.Grant, err = b.Acquire(t.Context(), long); err != nil {
					t.Fatal(err)
				}
			}
			if what == "Renew" {
				c.Grant, err = b.Renew(t.Context(), c)
			} else {
				c.Grant, err = b.Acquire(t.Context(), c)
			}
			if err != nil || c.Grant.TTL != x.want {
				t.Errorf("%s for %v: got a TTL of %v, %v, want %v", what, x.ask, c.Grant.TTL, err, x.want)
			}
		}
	}
}

// dropAfter lets the proxy lose all data after d, until heal is called. The data never
// arrives, because the connections are cut.
func dropAfter(d time.Duration, proxy *testserver.Proxy, dir testserver.Direction) (heal func()) {
	var all sync.WaitGroup
	healed := make(chan struct{})
	all.Go(func() {
		select {
		case <-time.After(d):
			proxy.Drop(dir)
		case <-healed:
		}
	})
	return func() {
		close(healed)
		all.Wait()
		proxy.Heal()
		proxy.Cut()
	}
}

func claim(ids *driver.Identity) driver.Claim {
	return driver.Claim{Key: "k", ID: ids.Next(), Label: "t", Weight: 1, Capacity: 1, TTL: 2 * time.Minute, Queue: true}
}

func refused(t testing.TB, b driver.Backend, c driver.Claim) *driver.HeldError {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	_, err := b.Acquire(ctx, c)
	var held *driver.HeldError
	if !errors.As(err, &held) {
		t.Fatalf("Acquire with no room: got %v, want a *HeldError", err)
	}
	return held
}

func mustRelease(t testing.TB, lease *pawl.Lease) {
	t.Helper()
	if err := lease.Release(context.Background()); err != nil {
		t.Fatal(err)
	}
}

func revoke(t testing.TB, etcdctl, addr string, lease int64) {
	t.Helper()
	if out, err := run(etcdctl, "--endpoints", addr, "lease", "revoke", strconv.FormatInt(lease, 16)); err != nil || !strings.Contains(out, "revoked") {
		t.Fatalf("etcdctl lease revoke: %v: %s", err, out)
	}
}
