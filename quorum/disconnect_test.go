package quorum_test

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/quorum"
)

// The second copy finds the key held. The first copy arrives after the holder has expired.
func TestTheFirstCopyOfAResentAcquireIsWithdrawn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ids := driver.NewIdentity("test")
		holder := driver.Claim{Key: "k", ID: ids.Next(), Weight: 1, Capacity: 1, TTL: time.Second}
		n, _ := nodes(3)
		for i := range n {
			node := &backendtest.Faulty{Backend: n[i].Backend}
			if _, err := node.Acquire(t.Context(), holder); err != nil {
				t.Fatal(err)
			}
			node.OnAcquire = func(_ context.Context, c driver.Claim) (driver.Grant, error) {
				node.OnAcquire = nil
				time.AfterFunc(2*time.Second, func() { _, _ = node.Backend.Acquire(t.Context(), c) })
				return driver.Grant{}, io.EOF
			}
			n[i].Backend = node
		}
		b, err := quorum.New(n, &quorum.Options{Timeout: 3 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		if _, err := b.Acquire(t.Context(), driver.Claim{Key: "k", ID: ids.Next(), Weight: 1, Capacity: 1, TTL: 30 * time.Second}); !errors.Is(err, driver.ErrHeld) {
			t.Errorf("got %v, want ErrHeld", err)
		}
		time.Sleep(5 * time.Second)
		if s, err := b.Inspect(t.Context(), "k", 1); err != nil || len(s.Holders) > 0 {
			t.Errorf("got %v, %v, want a free key", s.Holders, err)
		}
	})
}
