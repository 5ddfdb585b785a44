package record_test

import (
	"context"
	"iter"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/record"
)

// A server is a minimal in-memory [record.Store].
type server struct {
	mu      sync.Mutex
	records map[string]record.Record // guarded by mu, like all fields below
	waiting map[string]chan struct{} // by claim ID
	writes  int
	set     time.Duration // the offset of the server's clock
}

func newServer() *server {
	return &server{records: make(map[string]record.Record), waiting: make(map[string]chan struct{})}
}

func (s *server) now() time.Time { return time.Now().Add(s.set) }

func (s *server) setClock(ahead time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.set = ahead
}

func (s *server) Load(_ context.Context, key string) (record.Record, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.records[key]
	r.Now = s.now()
	return r, nil
}

func (s *server) Swap(_ context.Context, key, old string, w record.Write) (string, record.Record, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.records[key].Version != old || !w.Before.IsZero() && s.now().After(w.Before) {
		return "", record.Record{}, nil
	}
	s.writes++
	version := strconv.Itoa(s.writes)
	s.records[key] = record.Record{Version: version, State: w.State}
	select {
	case s.waiting[w.Wakes] <- struct{}{}:
	default:
	}
	return version, record.Record{}, nil
}

func (s *server) List(ctx context.Context, prefix string) iter.Seq2[record.Record, error] {
	return func(yield func(record.Record, error) bool) {
		s.mu.Lock()
		var all []record.Record
		for key, r := range s.records {
			if strings.HasPrefix(key, prefix) {
				r.Now = s.now()
				all = append(all, r)
			}
		}
		s.mu.Unlock()
		for _, r := range all {
			if ctx.Err() != nil {
				yield(record.Record{}, ctx.Err())
				return
			}
			if !yield(r, nil) {
				return
			}
		}
	}
}

// A waker is a server that wakes waiters, so that they need not poll.
type waker struct{ *server }

func (w waker) Watch(_, id string) (<-chan struct{}, func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	c := make(chan struct{}, 1)
	w.waiting[id] = c
	return c, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.waiting, id)
	}
}

// A wire delays a client's requests to its store. A request arrives even if its caller has given up in
// the meantime.
type wire struct {
	record.Store
	delay backendtest.Delay
}

// A wakingWire is a wire to a store that wakes waiters.
type wakingWire struct {
	*wire
	record.Watcher
}

func (w *wire) stall(d time.Duration) { w.delay.Stall(d) }

func (w *wire) Load(ctx context.Context, key string) (record.Record, error) {
	return backendtest.Send(ctx, &w.delay, func() (record.Record, error) { return w.Store.Load(ctx, key) })
}

func (w *wire) Swap(ctx context.Context, key, old string, write record.Write) (string, record.Record, error) {
	version, err := backendtest.Send(ctx, &w.delay, func() (string, error) { return versionOf(w.Store.Swap(ctx, key, old, write)) })
	return version, record.Record{}, err
}

func versionOf(version string, _ record.Record, err error) (string, error) {
	return version, err
}

var traits = driver.Traits{
	Name: "test", Fencing: true, Durable: true, Fair: true, Counting: true, Blocks: true, Downgrade: true,
	MinTTL: time.Millisecond, MaxTTL: 365 * 24 * time.Hour,
}

var ids = driver.NewIdentity("test")

func mutex(key string, ttl time.Duration) driver.Claim {
	return driver.Claim{Key: key, ID: ids.Next(), Label: "test", Weight: 1, Capacity: 1, TTL: ttl}
}

func acquire(t *testing.T, b driver.Backend, c driver.Claim) driver.Claim {
	t.Helper()
	g, err := b.Acquire(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	c.Grant = g
	return c
}
