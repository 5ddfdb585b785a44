package record_test

import (
	"context"
	"iter"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/record"
	released "github.com/pawlock/pawl/released/record"
)

func init() {
	newRival = func(s record.Store, t driver.Traits) driver.Backend {
		if w, ok := s.(record.Watcher); ok {
			return released.New(struct {
				releasedStore
				record.Watcher
			}{releasedStore{s}, w}, t)
		}
		return released.New(releasedStore{s}, t)
	}
}

// A releasedStore adapts the current store to the types of an earlier release.
type releasedStore struct{ today record.Store }

func (s releasedStore) Load(ctx context.Context, key string) (released.Record, error) {
	r, err := s.today.Load(ctx, key)
	return released.Record{Version: r.Version, State: r.State, Now: r.Now}, err
}

func (s releasedStore) Swap(ctx context.Context, key, old string, w released.Write) (string, error) {
	// Version 0.1.0 drops the IDs of the last writes. If it writes between two copies of a release,
	// that release is reported as a loss: see docs/internals/protocol.md. In virtual time, this lets both go first.
	time.Sleep(time.Microsecond)
	return s.today.Swap(ctx, key, old, record.Write{State: w.State, Before: w.Before, Until: w.Until, Grants: w.Grants, Wakes: w.Wakes})
}

func (releasedStore) List(context.Context, string) iter.Seq2[released.Record, error] {
	panic("no rival lists keys")
}
