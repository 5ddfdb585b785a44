package storetest

import (
	"errors"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
)

// LongQueue checks two clients of a store that keeps backlogs, so that the key's record lists only
// some of client a's waiters. Client b must still count all of them, and be served after all of them.
func LongQueue(t *testing.T, a, b driver.Backend) {
	const waiters = 130
	ids := driver.NewIdentity("queue")
	ask := func(of driver.Backend, c driver.Claim, want error) {
		t.Helper()
		if _, err := of.Acquire(t.Context(), c); !errors.Is(err, want) {
			t.Fatalf("%s: got %v, want %v", c.ID, err, want)
		}
	}
	claims := make([]driver.Claim, waiters+1)
	for i := range claims {
		claims[i] = driver.Claim{Key: "queue", ID: ids.Next(), Weight: 1, Capacity: 1, TTL: time.Hour, Queue: true}
	}
	ask(a, claims[0], nil)
	for _, c := range claims[1:waiters] {
		ask(a, c, driver.ErrHeld)
	}
	ask(b, claims[waiters], driver.ErrHeld)
	if s, err := b.Inspect(t.Context(), "queue", driver.Query{Limit: driver.Unlimited, AllowStale: true}); err != nil || s.Waiting != waiters || len(s.Holders) >= waiters {
		t.Errorf("got %d waiters, %d listed, %v, want %d and fewer listed", s.Waiting, len(s.Holders), err, waiters)
	}
	for i, c := range claims[:waiters] {
		if i >= 100 {
			ask(b, claims[waiters], driver.ErrHeld)
		}
		ask(a, c, nil)
		if err := a.Release(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	ask(b, claims[waiters], nil)
}
