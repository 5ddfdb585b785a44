package record_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/record"
)

// A counter is a server that counts requests. While busy is set, it fails each swap that would grant a
// lock.
type counter struct {
	*server
	loads, swaps int
	busy         bool // simulates an open transaction of the last holder
}

func (c *counter) Load(ctx context.Context, key string) (record.Record, error) {
	c.loads++
	return c.server.Load(ctx, key)
}

func (c *counter) Swap(ctx context.Context, key, old string, w record.Write) (string, record.Record, error) {
	c.swaps++
	if c.busy && w.Grants {
		return "", record.Record{}, nil
	}
	return c.server.Swap(ctx, key, old, w)
}

func TestLockAndUnlockAreTwoRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &counter{server: newServer()}
		b := record.New(s, traits)
		const rounds = 10
		for range rounds {
			if err := b.Release(t.Context(), acquire(t, b, mutex("k", time.Minute))); err != nil {
				t.Fatal(err)
			}
		}
		if s.loads != 1 || s.swaps != 2*rounds {
			t.Errorf("got %d loads and %d swaps, want 1 and %d", s.loads, s.swaps, 2*rounds)
		}
	})
}

// A client that uses a cached record only has an estimate of the store's clock. Its claims must still
// not expire early.
func TestAClaimLastsForItsTTLIfTheClockIsKnownRoughly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer()
		w := &wire{Store: s}
		a, b := record.New(w, traits), record.New(s, traits)
		w.stall(2 * time.Second) // the store reads its clock after this delay
		if err := a.Release(t.Context(), acquire(t, a, mutex("k", time.Minute))); err != nil {
			t.Fatal(err)
		}
		s.setClock(2 * time.Second) // as if the store had read its clock before the delay
		sent := time.Now()
		acquire(t, a, mutex("k", 5*time.Second))
		for {
			_, err := b.Acquire(t.Context(), mutex("k", time.Minute))
			if err == nil {
				break
			}
			time.Sleep(10 * time.Millisecond)
		}
		if d := time.Since(sent); d < 5*time.Second || d > 8*time.Second {
			t.Errorf("the claim ended after %v, want 5s or a little more", d)
		}
	})
}

// The holder's own allowance for drift begins with its request. It does not cover the time since
// the store's clock was read.
func TestAClaimLastsForItsTTLIfTheStoresClockIsFast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer()
		a, b := record.New(s, traits), record.New(s, traits)
		held := acquire(t, a, mutex("k", 12*time.Second))
		time.Sleep(4 * time.Second)
		s.setClock(40 * time.Millisecond) // 1 %
		if _, err := a.Renew(t.Context(), held); err != nil {
			t.Fatal(err)
		}
		time.Sleep(12*time.Second - 1)
		if _, err := b.Acquire(t.Context(), mutex("k", time.Minute)); !errors.Is(err, driver.ErrHeld) {
			t.Errorf("before the end of the TTL: got %v, want ErrHeld", err)
		}
	})
}

// If the store's clock is set forward, all claims expire early. A renewal must restore the full TTL.
func TestARenewalLearnsThatTheClockWasSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer()
		a, b := record.New(s, traits), record.New(s, traits)
		held := acquire(t, a, mutex("k", pawl.DefaultTTL))
		s.setClock(3 * time.Second)
		time.Sleep(pawl.DefaultTTL / 3)
		if _, err := a.Renew(t.Context(), held); err != nil {
			t.Fatal(err)
		}
		time.Sleep(pawl.DefaultTTL - 1)
		if _, err := b.Acquire(t.Context(), mutex("k", time.Minute)); !errors.Is(err, driver.ErrHeld) {
			t.Errorf("before the end of the TTL: got %v, want ErrHeld", err)
		}
	})
}

// The store's clock keeps running while a client's machine is suspended.
func TestAClaimLastsForItsTTLAfterTheMachineHasSlept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer()
		a, b := record.New(s, traits), record.New(s, traits)
		held := acquire(t, a, mutex("k", 30*time.Second))
		time.Sleep(time.Second)
		s.setClock(10 * time.Second)
		record.Sleep(a, 10*time.Second)
		if _, err := a.Renew(t.Context(), held); err != nil {
			t.Fatal(err)
		}
		time.Sleep(30*time.Second - 1)
		if _, err := b.Acquire(t.Context(), mutex("k", time.Minute)); !errors.Is(err, driver.ErrHeld) {
			t.Errorf("before the end of the TTL: got %v, want ErrHeld", err)
		}
	})
}

// A client with an inexact estimate of the store's clock must not treat another client's claim as
// expired too early.
func TestNobodyOvertakesAClaimIfTheClockIsKnownRoughly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newServer()
		w := &wire{Store: s}
		a, b := record.New(s, traits), record.New(w, traits)
		acquire(t, a, mutex("k", 10*time.Second))
		w.stall(2 * time.Second)
		for range 2 {
			if _, err := b.Acquire(t.Context(), mutex("k", time.Minute)); !errors.Is(err, driver.ErrHeld) {
				t.Fatalf("got %v, want ErrHeld", err)
			}
			time.Sleep(7 * time.Second) // until one second before the claim expires
		}
	})
}

func TestAClockThatIsSetBackDelaysNobody(t *testing.T) {
	for name, queue := range map[string]bool{"in the queue": true, "without a place": false} {
		for _, waits := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s/waits=%t", name, waits), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s := newServer()
					a, b := record.New(s, traits), record.New(s, traits)
					start := time.Now()
					held := acquire(t, a, mutex("k", 10*time.Second))
					time.AfterFunc(3*time.Second, func() { s.setClock(-time.Hour) })
					next := mutex("k", time.Minute)
					next.Queue = queue
					for range 10_000 {
						g, err := b.Acquire(t.Context(), next)
						if err == nil {
							if g.Token <= held.Grant.Token {
								t.Errorf("got the token %d after %d", g.Token, held.Grant.Token)
							}
							break
						}
						if !waits {
							time.Sleep(10 * time.Millisecond)
						} else if err := b.Wait(t.Context(), next, nil); err != nil {
							t.Fatal(err)
						}
					}
					// The three seconds before the clock was set count twice if no client has written in
					// that time.
					if d := time.Since(start); d < 10*time.Second || d > 13200*time.Millisecond {
						t.Errorf("the next got the lock after %v, want 10s to 13s", d)
					}
				})
			})
		}
	}
}

func TestATransactionKeepsOthersOutButNotTheHolder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &counter{server: newServer()}
		a, b := record.New(s, traits), record.New(s, traits)
		held := acquire(t, a, mutex("k", time.Second))
		s.busy = true
		if _, err := a.Renew(t.Context(), held); err != nil {
			t.Errorf("renewal: %v", err)
		}
		time.Sleep(time.Second) // the claim expires
		s.loads = 0
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		start := time.Now()
		for time.Since(start) < time.Second {
			if _, err := b.Acquire(ctx, mutex("k", time.Minute)); !errors.Is(err, driver.ErrHeld) {
				t.Fatalf("got %v, want ErrHeld", err)
			}
		}
		if s.loads > 100 {
			t.Errorf("the waiter sent %d requests in a second", s.loads)
		}
		s.busy = false
		acquire(t, b, mutex("k", time.Minute))
	})
}

// A radio is a server that wakes waiters, and whose notifications can be turned off. It counts loads
// in looks.
type radio struct {
	*server
	woken chan struct{} // nil while notifications are off; guarded by server.mu, like looks
	looks int
}

func (r *radio) Watch(string, string) (<-chan struct{}, func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.woken, func() {}
}

func (r *radio) Load(ctx context.Context, key string) (record.Record, error) {
	r.mu.Lock()
	r.looks++
	r.mu.Unlock()
	return r.server.Load(ctx, key)
}

func (r *radio) turn(on bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.woken != nil {
		close(r.woken)
		r.woken = nil
	}
	if on {
		r.woken = make(chan struct{})
	}
}

func (r *radio) looksPerSecond() int {
	time.Sleep(2 * time.Second) // until the waiter has noticed that the radio was turned on
	r.mu.Lock()
	before := r.looks
	r.mu.Unlock()
	time.Sleep(time.Minute)
	r.mu.Lock()
	defer r.mu.Unlock()
	return (r.looks - before) / 60
}

func TestAWaiterLooksByItselfWhileTheStoreCannotTellIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &radio{server: newServer()}
		b := record.New(r, traits)
		held := acquire(t, b, mutex("k", time.Hour))
		next := mutex("k", time.Hour)
		next.Queue = true
		if _, err := b.Acquire(t.Context(), next); !errors.Is(err, driver.ErrHeld) {
			t.Fatalf("got %v, want ErrHeld", err)
		}
		done := make(chan error, 1)
		go func() { done <- b.Wait(t.Context(), next, nil) }()
		for _, on := range []bool{false, true, false, true, false} {
			r.turn(on)
			if n := r.looksPerSecond(); on && n > 1 || !on && n < 8 {
				t.Errorf("on=%t: the waiter looks %d times a second", on, n)
			}
		}
		if err := b.Release(t.Context(), held); err != nil {
			t.Fatal(err)
		}
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestADamagedRecordIsAnErrorAndNoFreeLock(t *testing.T) {
	for what, state := range map[string]string{
		"no JSON":     `{"key":"k"`,
		"another key": `{"key":"other","last":7,"clock":1}`,
		"no claim":    `{"key":"k","last":7,"clock":1,"line":[{"id":"x"}]}`,
	} {
		s := newServer()
		s.records["k"] = record.Record{Version: "1", State: []byte(state)}
		_, err := record.New(s, traits).Acquire(t.Context(), mutex("k", time.Minute))
		if !errors.Is(err, driver.ErrRefused) || !driver.Final(err) || !strings.Contains(err.Error(), `"k"`) {
			t.Errorf("%s: got %v, want a final ErrRefused with the key", what, err)
		}
	}
}

func TestADeletedRecordIsToldToItsHolder(t *testing.T) {
	s := newServer()
	b := record.New(s, traits)
	held := acquire(t, b, mutex("k", time.Minute))
	delete(s.records, "k")
	var lost *driver.LostError
	if _, err := b.Renew(t.Context(), held); !errors.As(err, &lost) || lost.Reason != driver.Deleted {
		t.Errorf("got %v, want that it was deleted", err)
	}
}
