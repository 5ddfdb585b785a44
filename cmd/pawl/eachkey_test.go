package main

import (
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/console"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/storeurl"
)

const distantRoundTrip = 90 * time.Millisecond

// holdMany returns n leases on a distant store with 8 connections.
func holdMany(t *testing.T, n int, ttl time.Duration) (*leases, *backendtest.Pooled) {
	t.Helper()
	b := backendtest.NewPooled(memory.New(nil), distantRoundTrip)
	s := &store{Backend: b, name: "mem://", target: new(storeurl.URL)}
	client, err := pawl.New(s, &pawl.Options{TTL: ttl})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		client.Close()
		time.Sleep(2 * ttl) // until the clients of the commands are idle
	})
	var locks []*pawl.Lock
	for i := range n {
		locks = append(locks, client.Mutex(fmt.Sprint(i)))
	}
	all, err := client.Multi(locks...).Acquire(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return &leases{all, s, ttl}, b
}

func TestTheKeysOfAHandleShareRoundTrips(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ls, _ := holdMany(t, 8, time.Hour)
		var hs handles
		for _, step := range []struct {
			name  string
			trips time.Duration
			do    func() error
		}{
			{"acquire", 1, func() (err error) { hs, _, err = detachAll(ls); return err }},
			{"check", 1, func() error { _, err := checkAll(ls.store, hs); return err }},
			{"renew", 1, func() error { _, err := resumeAll(ls.store, nil, hs, "not renewed"); return err }},
			{"release", 2, func() error { return releaseAll(ls.store, hs) }},
			{"release --if-held", 2, func() error { return releaseIfHeld(&console.Printer{Err: io.Discard}, ls.store, hs) }},
		} {
			began := time.Now()
			if err := step.do(); err != nil || time.Since(began) != step.trips*distantRoundTrip {
				t.Errorf("%s: got %v after %v, want success after %d round trips", step.name, err, time.Since(began), step.trips)
			}
		}
	})
}

func TestAcquireFailsIfALockExpiresWhileTheOthersAreDetached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ls, b := holdMany(t, 8, 6*time.Second)
		b.Before = backendtest.Sleep(900*time.Millisecond, backendtest.Renew)
		ls.store.Backend = oneAtATime{b}

		_, _, err := detachAll(ls)
		if err == nil || asFailure(err).code != exitLost || !strings.Contains(asFailure(err).text, "use a longer --ttl") {
			t.Errorf("got %v, want exit 79 and advice", err)
		}
		for _, l := range ls.MultiLease {
			if state, _ := b.Backend.Inspect(t.Context(), l.Key(), driver.Query{Limit: 1}); len(state.Holders) > 0 {
				t.Errorf("got %q held, want it free", l.Key())
			}
		}
	})
}

// oneAtATime is a store that takes one request at a time.
type oneAtATime struct{ driver.Backend }

func (b oneAtATime) Traits() driver.Traits {
	traits := b.Backend.Traits()
	traits.ConcurrentAttempts = 1
	return traits
}

func TestCheckFailsIfALockExpiresWhileTheOthersAreRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ls, b := holdMany(t, 8, 6*time.Second)
		hs, _, err := detachAll(ls)
		if err != nil {
			t.Fatal(err)
		}
		for _, h := range hs[1:] {
			claim := h.Claim()
			claim.TTL = time.Hour
			if _, err := b.Renew(t.Context(), claim); err != nil {
				t.Fatal(err)
			}
		}
		b.Before = backendtest.Sleep(time.Second, backendtest.Inspect)
		ls.store.Backend = oneAtATime{b}

		if _, err := checkAll(ls.store, hs); err == nil || asFailure(err).code != exitLost {
			t.Errorf("got %v, want exit 79", err)
		}
	})
}

func TestAnOutageCostsOneTimeoutForAllKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ls, b := holdMany(t, 200, time.Hour)
		hs, _, err := detachAll(ls)
		if err != nil {
			t.Fatal(err)
		}
		b.Before = func(ctx context.Context, _ backendtest.Op) error {
			<-ctx.Done()
			return ctx.Err()
		}

		began := time.Now()
		if err := releaseAll(ls.store, hs); err == nil || asFailure(err).code != exitUnreachable || time.Since(began) != 6*time.Second {
			t.Errorf("got %v after %v, want exit 69 after 6s", err, time.Since(began))
		}
	})
}
