package record_test

import (
	"context"
	"crypto/sha256"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/record"
)

// A bucket is a minimal in-memory [record.Objects]. An object's version is a hash.
type bucket struct {
	clock   func() time.Time
	maxSize int

	mu         sync.Mutex
	objects    map[string]record.Object // guarded by mu, like all fields below
	last       record.Change
	waiting    map[string]chan struct{} // by claim ID
	gets, puts int
}

func newBucket() *bucket {
	return &bucket{clock: time.Now, objects: make(map[string]record.Object), waiting: make(map[string]chan struct{})}
}

func (b *bucket) connect() driver.Backend { return b.through(b) }

// through returns a backend on o, which is b or a wrapper of b.
func (b *bucket) through(o record.Objects) driver.Backend {
	return record.OnObjects(o, traits, record.ObjectOptions{Poll: 100 * time.Millisecond, MaxSize: b.maxSize})
}

func (b *bucket) Get(_ context.Context, key string) (record.Object, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.gets++
	o := b.objects[key]
	o.Date, o.Name = b.clock().Truncate(time.Second), "the object of "+key
	return o, nil
}

func (b *bucket) Put(_ context.Context, key, old string, c record.Change) (string, time.Time, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.puts++
	o, date := b.objects[key], b.clock().Truncate(time.Second)
	switch {
	case o.Version != old:
		return "", date, nil
	case b.maxSize > 0 && len(c.Data) > b.maxSize:
		return "", date, fmt.Errorf("%w: the object is too large", driver.ErrRefused)
	case !c.Foreign:
		o.Foreign = nil
	}
	o.Data, b.last = c.Data, c
	select {
	case b.waiting[c.Wakes] <- struct{}{}:
	default:
	}
	return b.keep(key, o), date, nil
}

func (b *bucket) keep(key string, o record.Object) string {
	o.Version = fmt.Sprintf("%x", sha256.Sum256(fmt.Append(o.Data[:len(o.Data):len(o.Data)], o.Foreign)))
	b.objects[key] = o
	return o.Version
}

// edit changes the object of key as another program would.
func (b *bucket) edit(key string, change func(*record.Object)) {
	b.mu.Lock()
	defer b.mu.Unlock()
	o := b.objects[key]
	change(&o)
	b.keep(key, o)
}

func (b *bucket) List(ctx context.Context, _ string) iter.Seq2[record.Object, error] {
	return func(yield func(record.Object, error) bool) {
		b.mu.Lock()
		keys := slices.Sorted(maps.Keys(b.objects))
		b.mu.Unlock()
		for _, key := range keys {
			o, _ := b.Get(ctx, key)
			o.Key = key
			if !yield(o, ctx.Err()) || ctx.Err() != nil {
				return
			}
		}
	}
}

// A watchedBucket is a bucket that wakes waiters, so that they need not poll.
type watchedBucket struct {
	record.Objects
	b *bucket
}

func (w watchedBucket) Watch(_, id string) (<-chan struct{}, func()) {
	w.b.mu.Lock()
	defer w.b.mu.Unlock()
	c := make(chan struct{}, 1)
	w.b.waiting[id] = c
	return c, func() {
		w.b.mu.Lock()
		defer w.b.mu.Unlock()
		delete(w.b.waiting, id)
	}
}

// wiredObjects delays a client's requests, as a slow network does.
type wiredObjects struct {
	record.Objects
	delay *backendtest.Delay
}

func (w wiredObjects) Get(ctx context.Context, key string) (record.Object, error) {
	return backendtest.Send(ctx, w.delay, func() (record.Object, error) { return w.Objects.Get(ctx, key) })
}

func (w wiredObjects) Put(ctx context.Context, key, old string, c record.Change) (string, time.Time, error) {
	o, err := backendtest.Send(ctx, w.delay, func() (record.Object, error) { return put(ctx, w.Objects, key, old, c) })
	return o.Version, o.Date, err
}

// put calls s.Put, and returns its version and date as one Object.
func put(ctx context.Context, s record.Objects, key, old string, c record.Change) (o record.Object, err error) {
	o.Version, o.Date, err = s.Put(ctx, key, old, c)
	return o, err
}
