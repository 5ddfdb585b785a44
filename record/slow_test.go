package record_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/record"
)

// A pool simulates a connection pool with some dead connections. A call on a dead connection gets no
// response.
type pool struct {
	*server
	dead  atomic.Int32
	takes atomic.Int64 // the duration of a call on a live connection
}

func (p *pool) carry(ctx context.Context) error {
	if p.dead.Add(-1) >= 0 {
		<-ctx.Done()
	}
	select {
	case <-time.After(time.Duration(p.takes.Load())):
	case <-ctx.Done():
	}
	return ctx.Err()
}

func (p *pool) Load(ctx context.Context, key string) (record.Record, error) {
	r, _ := p.server.Load(ctx, key)
	return r, p.carry(ctx)
}

func (p *pool) Swap(ctx context.Context, key, old string, w record.Write) (string, record.Record, error) {
	if err := p.carry(ctx); err != nil {
		return "", record.Record{}, err
	}
	return p.server.Swap(ctx, key, old, w)
}

func TestALeaseOutlivesDeadAndSlowConnections(t *testing.T) {
	for _, test := range []struct {
		dead   int32
		takes  time.Duration
		waiter bool // the same backend also has a waiter, whose requests may take minutes to time out
	}{
		{1, 0, false}, {2, 0, false}, {1, 300 * time.Millisecond, false},
		{1, 0, true}, {2, 0, true}, {0, 600 * time.Millisecond, false}, {0, 300 * time.Millisecond, true},
	} {
		t.Run(fmt.Sprintf("%+v", test), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := &pool{server: newServer()}
				c, err := pawl.New(record.New(p, traits), &pawl.Options{TTL: 3 * time.Second})
				if err != nil {
					t.Fatal(err)
				}
				defer c.Close()
				lease, err := c.Mutex("k").Acquire(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				if test.waiter {
					go c.With(pawl.Options{TTL: time.Hour}).ReadLock("k").Acquire(t.Context())
					synctest.Wait()
				}
				p.dead.Store(test.dead)
				p.takes.Store(int64(test.takes))
				time.Sleep(time.Minute)
				if err := lease.Check(0); err != nil {
					t.Error(err)
				}
				p.takes.Store(0)
				time.Sleep(time.Second)
			})
		})
	}
}

// The client that has just released has the record cached, so it needs one request less than the
// others, and could always win.
func TestATightLoopLetsOtherClientsIn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &pool{server: newServer()}
		p.takes.Store(int64(time.Millisecond))
		a, b := record.New(p, traits), record.New(p, traits)
		cycle := func(of driver.Backend) time.Duration {
			start := time.Now()
			if err := of.Release(t.Context(), acquire(t, of, mutex("k", time.Minute))); err != nil {
				t.Fatal(err)
			}
			return time.Since(start)
		}
		cycle(a)
		if took := cycle(a); took != 2*time.Millisecond {
			t.Errorf("a client that is alone: got %v, want two round trips", took)
		}
		cycle(b)
		cycle(a)
		var all sync.WaitGroup
		all.Go(func() { acquire(t, b, mutex("k", time.Minute)) })
		if _, err := a.Acquire(t.Context(), mutex("k", time.Minute)); !errors.Is(err, driver.ErrHeld) {
			t.Errorf("got %v, want ErrHeld", err)
		}
		all.Wait()
	})
}

func TestADeadLoadOfAWaiterDoesNotHoldUpATry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &pool{server: newServer()}
		b := record.New(p, traits)
		held := acquire(t, b, mutex("k", time.Hour))
		p.dead.Store(1)
		woken := make(chan error)
		go func() { woken <- b.Wait(t.Context(), mutex("k", time.Hour), nil) }()
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		if _, err := b.Acquire(ctx, mutex("k", time.Hour)); !errors.Is(err, driver.ErrHeld) {
			t.Errorf("got %v, want ErrHeld", err)
		}
		if err := errors.Join(b.Release(t.Context(), held), <-woken); err != nil {
			t.Error(err)
		}
	})
}

func TestAWaiterFollowsAStoreThatHasBecomeSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &pool{server: newServer()}
		b := record.New(p, traits)
		held := acquire(t, b, mutex("k", time.Hour))
		p.takes.Store(int64(5 * time.Second))
		if err := record.New(p.server, traits).Release(t.Context(), held); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := b.Wait(ctx, mutex("k", time.Hour), nil); err != nil {
			t.Errorf("got %v, want to hear that the key is free", err)
		}
	})
}
