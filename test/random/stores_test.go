package random

import (
	"context"
	"iter"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/quorum"
	"github.com/pawlock/pawl/record"
)

// stores has a constructor for each kind of store. It creates an empty store behind a network, and
// returns a function that opens a backend for one process.
var stores = map[string]func(*testing.T, *network) func() driver.Backend{
	"memory": func(_ *testing.T, n *network) func() driver.Backend {
		s := new(memory.Store)
		return func() driver.Backend { return distant{memory.New(s), n} }
	},
	"record": func(_ *testing.T, n *network) func() driver.Backend {
		s := &records{network: n, all: map[string]record.Record{}}
		return func() driver.Backend { return record.New(s, distant{Backend: memory.New(nil)}.Traits()) }
	},
	"objects": func(_ *testing.T, n *network) func() driver.Backend {
		s := objects{&records{network: n, all: map[string]record.Record{}}}
		return func() driver.Backend {
			return record.OnObjects(s, distant{Backend: memory.New(nil)}.Traits(), record.ObjectOptions{})
		}
	},
	"quorum": func(t *testing.T, n *network) func() driver.Backend {
		var servers [3]memory.Store
		return func() driver.Backend {
			var nodes []quorum.Node
			for i := range servers {
				nodes = append(nodes, quorum.Node{Name: strconv.Itoa(i), Backend: distant{memory.New(&servers[i]), n}})
			}
			b, err := quorum.New(nodes, &quorum.Options{MaxTTL: 2 * longPeriod})
			if err != nil {
				t.Error(err)
			}
			return b
		}
	},
}

// distant is a backend behind a network.
type distant struct {
	driver.Backend
	network *network
}

func (b distant) Traits() driver.Traits {
	t := b.Backend.Traits()
	t.Punctual = false
	return t
}

// deadlineOnly returns ctx as a server would see it: with its deadline, but without its cancellation.
func deadlineOnly(ctx context.Context) (context.Context, context.CancelFunc) {
	if end, ok := ctx.Deadline(); ok {
		return context.WithDeadline(context.Background(), end)
	}
	return context.WithCancel(context.Background())
}

func (b distant) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	return send(ctx, b.network, func() (driver.Grant, error) {
		ctx, cancel := deadlineOnly(ctx)
		defer cancel()
		return b.Backend.Acquire(ctx, c)
	})
}

func (b distant) Renew(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	return send(ctx, b.network, func() (driver.Grant, error) { return b.Backend.Renew(context.Background(), c) })
}

func (b distant) Release(ctx context.Context, c driver.Claim) error {
	_, err := send(ctx, b.network, func() (any, error) { return nil, b.Backend.Release(context.Background(), c) })
	return err
}

func (b distant) Revoke(ctx context.Context, key, id string, n driver.Notice) error {
	_, err := send(ctx, b.network, func() (any, error) { return nil, b.Backend.Revoke(context.Background(), key, id, n) })
	return err
}

// records is a record.Store behind a network.
type records struct {
	network *network
	mu      sync.Mutex
	all     map[string]record.Record
	writes  int
}

func (s *records) Load(ctx context.Context, key string) (record.Record, error) {
	return send(ctx, s.network, func() (record.Record, error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		r := s.all[key]
		r.Now = time.Now()
		return r, nil
	})
}

func (s *records) write(ctx context.Context, key, old string, w record.Write) (record.Record, error) {
	return send(ctx, s.network, func() (record.Record, error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		r := record.Record{Now: time.Now()}
		if s.all[key].Version == old && (w.Before.IsZero() || !r.Now.After(w.Before)) {
			s.writes++
			r.Version, r.State = strconv.Itoa(s.writes), w.State
			s.all[key] = r
		}
		return r, nil
	})
}

func (s *records) Swap(ctx context.Context, key, old string, w record.Write) (string, record.Record, error) {
	r, err := s.write(ctx, key, old, w)
	return r.Version, record.Record{}, err
}

func (s *records) List(ctx context.Context, _ string) iter.Seq2[record.Record, error] {
	return func(yield func(record.Record, error) bool) {
		for _, key := range keys {
			if r, err := s.Load(ctx, key); (err != nil || r.Version != "") && !yield(r, err) || err != nil {
				return
			}
		}
	}
}

// objects simulates an object store, which reports times only in whole seconds, and accepts writes
// after their deadline.
type objects struct{ records *records }

func objectOf(r record.Record, err error) (record.Object, error) {
	return record.Object{Version: r.Version, Data: r.State, Date: r.Now.Truncate(time.Second)}, err
}

func (s objects) Get(ctx context.Context, key string) (record.Object, error) {
	return objectOf(s.records.Load(ctx, key))
}

func (s objects) Put(ctx context.Context, key, old string, c record.Change) (string, time.Time, error) {
	o, err := objectOf(s.records.write(ctx, key, old, record.Write{State: c.Data}))
	return o.Version, o.Date, err
}

func (s objects) List(ctx context.Context, prefix string) iter.Seq2[record.Object, error] {
	return func(yield func(record.Object, error) bool) {
		for r, err := range s.records.List(ctx, prefix) {
			if !yield(objectOf(r, err)) {
				return
			}
		}
	}
}
