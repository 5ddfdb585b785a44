package goredis_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func newLocks(t testing.TB, b driver.Backend, o *pawl.Options) *pawl.Client {
	t.Helper()
	c, err := pawl.New(b, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func lockOf(t testing.TB, l *pawl.Lock) *pawl.Lease {
	t.Helper()
	lease, err := l.Acquire(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return lease
}

// An administrator deletes a lock's key. The holder learns of it at its next renewal: the lease's
// context is cancelled, and every call returns ErrLost. After that, the holder can acquire the lock
// again.
func TestADeletedLockIsLostAtTheNextRenewal(t *testing.T) {
	t.Parallel()
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	c := newLocks(t, newClient(t, s.Addr).Backend, &pawl.Options{TTL: time.Hour, RenewEvery: 100 * time.Millisecond})
	lease := lockOf(t, c.Mutex("k"))
	s.Do("DEL", "lock:k")
	select {
	case <-lease.Context(t.Context()).Done():
	case <-time.After(patience):
		t.Fatal("the holder was not told")
	}
	var lost *pawl.LostError
	if cause := context.Cause(lease.Context(t.Context())); !errors.As(cause, &lost) || lost.Reason != driver.Expired && lost.Reason != driver.Deleted {
		t.Errorf("cause: got %v, want that it has gone", cause)
	}
	if lease.Valid() {
		t.Error("the lease is valid after its loss")
	}
	for name, err := range map[string]error{"Renew": lease.Renew(t.Context()), "Check": lease.Check(0), "Release": lease.Release(t.Context())} {
		if !errors.Is(err, pawl.ErrLost) {
			t.Errorf("%s: got %v, want ErrLost", name, err)
		}
	}
	again := lockOf(t, c.Mutex("k"))
	if again.Token().Number <= lease.Token().Number {
		t.Errorf("next token: got %d, want more than %d", again.Token().Number, lease.Token().Number)
	}
	if err := again.Release(t.Context()); err != nil {
		t.Error(err)
	}
}
