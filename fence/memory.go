package fence

import (
	"context"
	"errors"
	"strings"
	"sync"

	"github.com/pawlock/pawl"
)

// A Memory guards resources owned by this process, such as maps, a device, or files that no
// other process writes. The zero value is ready to use. Like a map, it loses its state when
// the process exits, so use a persistent guard for data that outlives the process.
//
// A failed write still records its token, unless it returns [ErrNotWritten]. Each resource
// uses a few hundred bytes plus its lock name, and that memory is never freed. Use one name
// per actual resource, not one per request.
type Memory struct {
	mu        sync.Mutex
	resources map[string]*guarded // guarded by mu
}

// guarded is the state of one resource in a Memory.
type guarded struct {
	users int           // the number of Do calls that are writing or waiting to write; guarded by Memory.mu
	turn  chan struct{} // a semaphore of 1, held during a write
	mark  Mark          // written with both turn and Memory.mu held
}

// Do implements [Guard]. Writes to one resource run one at a time, in no particular order.
func (m *Memory) Do(ctx context.Context, resource string, token pawl.Token, write func(ctx context.Context) error) error {
	inner, err := Enter(ctx, m, resource, token)
	if err != nil {
		return err
	}
	r := m.enter(resource)
	defer m.leave(resource, r)
	select {
	case r.turn <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	defer func() { <-r.turn }() // deferred, so that the next write can run even if this one panics
	if ctx.Err() != nil {       // the lease may have been lost while we waited for another write
		return context.Cause(ctx)
	}
	before := r.mark
	mark, err := before.Raise(resource, token)
	if err != nil {
		return err
	}
	m.record(r, mark)
	err = write(inner)
	if errors.Is(err, ErrNotWritten) {
		m.record(r, before)
	}
	return err
}

func (m *Memory) record(r *guarded, mark Mark) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r.mark = mark
}

// BoundTo implements [Inspector].
func (m *Memory) BoundTo(_ context.Context, resource, key string) (bool, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r, ok := m.resources[resource]
	return ok && r.mark.Key == key, nil
}

// enter returns the state of the named resource, and creates it if necessary. The state stays in
// m.resources at least until the caller calls leave.
func (m *Memory) enter(name string) *guarded {
	m.mu.Lock()
	defer m.mu.Unlock()
	r, ok := m.resources[name]
	if !ok {
		if m.resources == nil {
			m.resources = make(map[string]*guarded)
		}
		r = &guarded{turn: make(chan struct{}, 1)}
		m.resources[strings.Clone(name)] = r
	}
	r.users++
	return r
}

// leave undoes enter. It deletes the resource's state if no token is recorded, and no other call is
// using it.
func (m *Memory) leave(name string, r *guarded) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r.users--
	if r.users == 0 && r.mark == (Mark{}) {
		delete(m.resources, name)
	}
}
