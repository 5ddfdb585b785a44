package etcd_test

import (
	"context"
	"errors"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/etcd"
	"github.com/pawlock/pawl/internal/testserver"
)

// newClient returns a client of the core, which ends with the test.
func newClient(t testing.TB, b driver.Backend, ttl time.Duration) *pawl.Client {
	t.Helper()
	client, err := pawl.New(b, &pawl.Options{TTL: ttl})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}

// onRequest returns a client that renews only when the test says so.
func onRequest(t testing.TB, b driver.Backend) *pawl.Client { return newClient(t, b, time.Hour) }

func mustTry(t testing.TB, lock *pawl.Lock) *pawl.Lease {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	lease, err := lock.TryAcquire(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return lease
}

// acquireLater acquires in the background.
func acquireLater(t testing.TB, lock *pawl.Lock) <-chan *pawl.Lease {
	got := make(chan *pawl.Lease, 1)
	ctx, cancel := context.WithTimeout(context.Background(), 2*patience)
	done := make(chan struct{})
	go func() {
		defer close(done)
		lease, err := lock.Acquire(ctx)
		if err != nil {
			t.Errorf("Acquire: %v", err)
			close(got)
			return
		}
		got <- lease
	}()
	t.Cleanup(func() {
		cancel()
		<-done
	})
	return got
}

// patience bounds what ought to come soon.
const patience = time.Minute

// nothingLeft checks that the store has neither keys nor leases any more. A lease
// whose end was not confirmed ends by itself.
func nothingLeft(t testing.TB, store *clientv3.Client, b driver.Backend) {
	t.Helper()
	b.Close() // ends its spares, and waits for the leases that it is revoking
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	keys, err := store.Get(ctx, "", clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil {
		t.Fatal(err)
	}
	for _, kv := range keys.Kvs {
		t.Errorf("left behind: the key %q", kv.Key)
	}
	// Close does not wait for a spare that its timer is revoking. A lease that was forgotten
	// lasts for a minute or more.
	for deadline := time.Now().Add(10 * time.Second); ; time.Sleep(10 * time.Millisecond) {
		late := time.Now().After(deadline)
		leases, err := store.Leases(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if len(leases.Leases) == 0 {
			return
		}
		if late {
			t.Fatalf("left behind: the leases %x", leases.Leases)
		}
	}
}

// After the user has closed the client, every call says so, and none is repeated.
func TestAClosedClientIsFinal(t *testing.T) {
	t.Parallel()
	failures, logs := observer.New(zap.WarnLevel) // the client tells of each request that fails
	server := testserver.StartEtcd(t, testserver.EtcdOptions{})[0]
	user, err := clientv3.New(clientv3.Config{Endpoints: []string{server.Addr}, Logger: zap.New(failures)})
	if err != nil {
		t.Fatal(err)
	}
	c, err := pawl.New(etcd.New(user, nil), nil)
	if err != nil {
		t.Fatal(err)
	}
	lease, other := mustTry(t, c.Mutex("k")), mustTry(t, c.Mutex("other"))
	user.Close()
	logs.TakeAll()
	_, errAcquire := c.Mutex("free").Acquire(t.Context())
	_, errTry := c.Mutex("free").TryAcquire(t.Context())
	_, errInspect := c.Inspect(t.Context(), "k")
	var errList error
	for _, err := range c.List(t.Context(), "") {
		errList = err
	}
	for call, err := range map[string]error{
		"Acquire": errAcquire, "TryAcquire": errTry, "Inspect": errInspect, "List": errList,
		"Renew": other.Renew(t.Context()), "Release": lease.Release(t.Context()), "Close": c.Close(),
	} {
		if !errors.Is(err, pawl.ErrClosed) {
			t.Errorf("%s after Close of the user's client: got %v, want ErrClosed", call, err)
		}
	}
	if n := logs.Len(); n > 0 {
		t.Errorf("%d requests were sent, want none: %v", n, logs.All()[0])
	}
}
