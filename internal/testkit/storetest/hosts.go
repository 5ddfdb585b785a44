package storetest

import (
	"context"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func newMutex() driver.Claim {
	return driver.Claim{Key: testserver.Unique(), ID: driver.NewIdentity("test").Next(), Weight: 1, Capacity: 1, TTL: 30 * time.Second}
}

// attemptOnce makes one attempt for a new key, in the time that a client would give it.
func attemptOnce(t *testing.T, b driver.Backend) error {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	c := newMutex()
	_, err := b.Acquire(ctx, c)
	if err == nil {
		err = b.Release(ctx, c)
	}
	return err
}

// OneStore checks that b comes to grant, and refuses nothing for good on the way. It closes b.
func OneStore(t *testing.T, b driver.Backend) {
	t.Helper()
	defer b.Close()
	polltest.UntilNil(t, "a grant", func() error {
		err := attemptOnce(t, b)
		if driver.Final(err) {
			t.Fatalf("got %v, want a grant", err)
		}
		return err
	})
}
