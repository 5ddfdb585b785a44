package file

import (
	"context"
	"sync"
)

// turns lets one goroutine at a time work on each key. The zero value is ready for use.
type turns struct {
	mu   sync.Mutex
	keys map[string]*turn // guarded by mu
}

type turn struct {
	taken chan struct{}
	users int // guarded by turns.mu
}

// take waits for the turn of key, until ctx ends.
func (ts *turns) take(ctx context.Context, key string) (done func(), err error) {
	ts.mu.Lock()
	if ts.keys == nil {
		ts.keys = make(map[string]*turn)
	}
	t := ts.keys[key]
	if t == nil {
		t = &turn{taken: make(chan struct{}, 1)}
		ts.keys[key] = t
	}
	t.users++
	ts.mu.Unlock()
	leave := func() {
		ts.mu.Lock()
		defer ts.mu.Unlock()
		if t.users--; t.users == 0 {
			delete(ts.keys, key)
		}
	}
	select {
	case t.taken <- struct{}{}:
		return func() { <-t.taken; leave() }, nil
	case <-ctx.Done():
		leave()
		return nil, context.Cause(ctx)
	}
}
