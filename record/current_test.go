package record_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/record"
)

// An unawareLeader returns a stale record from Load until Confirm succeeds, like a leader that has not
// noticed its replacement.
type unawareLeader struct {
	repeater
	confirmErr error
}

func (l *unawareLeader) Confirm(ctx context.Context, key, version string) (bool, error) {
	if l.confirmErr != nil {
		return false, l.confirmErr
	}
	l.stale = nil
	r, err := l.server.Load(ctx, key)
	return r.Version == version, err
}

func TestInspectOfTheCurrentStateAsksAConfirmer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, s := t.Context(), &unawareLeader{repeater: repeater{server: newServer()}, confirmErr: errors.New("no majority")}
		other := record.New(s.server, traits)
		gone := acquire(t, other, mutex("k", time.Minute))
		old, _ := s.server.Load(ctx, "k")
		if err := other.Release(ctx, gone); err != nil {
			t.Fatal(err)
		}
		s.stale = &old
		b := record.New(s, traits)
		if state, err := b.Inspect(ctx, "k", driver.Query{Limit: 1, AllowStale: true}); err != nil || len(state.Holders) != 1 {
			t.Errorf("a plain look: got %v and %v, want the old holder", state, err)
		}
		if _, err := b.Inspect(ctx, "k", driver.Query{Limit: 1}); !errors.Is(err, driver.ErrRefused) || !errors.Is(err, s.confirmErr) {
			t.Errorf("without a majority: got %v, want ErrRefused with the cause", err)
		}
		s.confirmErr = nil
		if state, err := b.Inspect(ctx, "k", driver.Query{Limit: 1}); err != nil || len(state.Holders) != 0 {
			t.Errorf("with a majority: got %v and %v, want no holder", state, err)
		}
	})
}
