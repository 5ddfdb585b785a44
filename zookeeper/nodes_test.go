package zookeeper_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/zookeeper"
)

// nodes returns the names of the children of path.
func nodes(t *testing.T, raw *zk.Conn, path string) []string {
	t.Helper()
	names, _, err := raw.Children(path)
	if err != nil && !errors.Is(err, zk.ErrNoNode) {
		t.Fatal(err)
	}
	return names
}

// An operator deletes a holder's node. The next waiter gets the key, the holder learns of the loss at
// its next renewal, and a forced release of the deleted claim changes nothing.
func TestANodeIsDeletedByHand(t *testing.T) {
	t.Parallel()
	addr := zookeeper.SharedServer(t)
	raw := rawClient(t, addr)
	a, b := newUser(t, addr), newUser(t, addr)
	held, waits := a.take(a.mutex("k", long)), b.mutex("k", long)
	b.refuse(waits)
	if err := raw.Delete(held.Grant.Ref, -1); err != nil {
		t.Fatal(err)
	}
	next := b.take(waits)
	var lost *driver.LostError
	if _, err := a.Renew(t.Context(), held); !errors.As(err, &lost) || lost.Reason != driver.Stolen {
		t.Errorf("Renew: got %v, want that another has it", err)
	}
	for range 2 {
		if err := a.Release(t.Context(), held); !errors.Is(err, driver.ErrLost) {
			t.Errorf("Release: got %v, want ErrLost", err)
		}
		if err := a.Revoke(t.Context(), "k", held.ID, driver.Notice{Force: true}); !errors.Is(err, driver.ErrLost) {
			t.Errorf("Revoke: got %v, want ErrLost", err)
		}
	}
	if _, err := b.Renew(t.Context(), next); err != nil {
		t.Errorf("Renew of the next: %v", err)
	}
	// Two forced releases and a deletion of the same node race with each other.
	done := make(chan error, 2)
	for range 2 {
		go func() { done <- a.Revoke(t.Context(), "k", next.ID, driver.Notice{Force: true}) }()
	}
	raw.Delete(next.Grant.Ref, -1)
	for range 2 {
		if err := <-done; err != nil && !errors.Is(err, driver.ErrLost) {
			t.Errorf("Revoke: got %v, want nil or ErrLost", err)
		}
	}
	a.take(a.mutex("k", long))
}

// An operator deletes or overwrites a holder's node, and the holder finishes before its next renewal.
// The release must report the loss.
func TestAReleaseTellsThatItsNodeWasTaken(t *testing.T) {
	t.Parallel()
	addr := zookeeper.SharedServer(t)
	raw, u := rawClient(t, addr), newUser(t, addr)
	for _, capacity := range []int{1, 2} {
		for how, take := range map[string]func(node string) error{
			"deleted":     func(node string) error { return raw.Delete(node, -1) },
			"overwritten": func(node string) error { _, err := raw.Set(node, []byte("x"), -1); return err },
		} {
			c := u.mutex(fmt.Sprint(how, capacity), long)
			c.Capacity = capacity
			c = u.take(c)
			if err := take(c.Grant.Ref); err != nil {
				t.Fatal(err)
			}
			if err := u.Release(t.Context(), c); !errors.Is(err, driver.ErrLost) {
				t.Errorf("capacity %d, %s: got %v, want ErrLost", capacity, how, err)
			}
		}
	}
}

// The node ahead of the waiter is deleted at a random moment around the start of Wait.
func TestTheNodeAheadVanishesAsItIsWatched(t *testing.T) {
	t.Parallel()
	addr := zookeeper.SharedServer(t)
	raw := rawClient(t, addr)
	a, b := newUser(t, addr), newUser(t, addr)
	for range 40 {
		held, waits := a.take(a.mutex("k", long)), b.mutex("k", long)
		h := b.refuse(waits)
		woken := make(chan error, 1)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		go func() { woken <- b.Wait(ctx, waits, h) }()
		time.Sleep(time.Duration(rand.IntN(4000)) * time.Microsecond)
		if err := raw.Delete(held.Grant.Ref, -1); err != nil {
			t.Fatal(err)
		}
		if err := <-woken; err != nil {
			t.Fatalf("Wait: got %v, want that it is woken", err)
		}
		cancel()
		if err := b.Release(t.Context(), b.take(waits)); err != nil {
			t.Fatal(err)
		}
	}
}

// Connections keep breaking while a client acquires, releases and gives up at random. Only the nodes
// of current holders may remain. Later locks must work as before, and a closed client must leave no
// nodes.
func TestBrokenConnectionsLeaveNothingBehind(t *testing.T) {
	t.Parallel()
	addr := zookeeper.SharedServer(t)
	raw := rawClient(t, addr)
	proxy := testserver.StartProxy(t, addr)
	b := connect(t, proxy.Addr)
	defer b.Close()
	const ttl = 8 * time.Second
	client, err := pawl.New(b, &pawl.Options{TTL: ttl})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			select {
			case <-stop:
				return
			case <-time.After(time.Duration(rand.IntN(150)) * time.Millisecond):
				proxy.Cut()
			}
		}
	}()
	for end := time.Now().Add(4 * time.Second); time.Now().Before(end); {
		ctx, cancel := context.WithTimeout(t.Context(), time.Duration(rand.IntN(200))*time.Millisecond)
		if lease, err := client.Mutex("k").Acquire(ctx); err == nil {
			dead, kill := context.WithCancel(t.Context())
			kill()
			lease.Release(dead) // Release must work even with a cancelled context
		}
		cancel()
	}
	close(stop)
	<-stopped
	polltest.UntilNil(t, "what was given up is gone", func() error {
		if left := nodes(t, raw, zookeeper.RootOf(t)+"/k"); len(left) > 0 {
			return fmt.Errorf("%q are there", left)
		}
		return nil
	})
	var lease *pawl.Lease
	err = firstAnswer(t, func() (err error) { // the client may still be reconnecting
		lease, err = client.Mutex("k").Acquire(t.Context())
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if lease.Context(t.Context()).Err() != nil {
		t.Error("the lease is over at once")
	}
	client.Close()
	polltest.UntilNil(t, "a closed client holds nothing", func() error {
		if left := nodes(t, raw, zookeeper.RootOf(t)+"/k"); len(left) > 0 {
			return fmt.Errorf("%q are there", left)
		}
		return nil
	})
}
