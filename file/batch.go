package file

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/backlog"
)

// maxBatch limits how long one write keeps the record locked.
const maxBatch = 256

// A crowd is the goroutines of a backend that use one key. They take turns before they open its
// record, so they need few descriptors. The one that writes also writes for the others.
type crowd struct {
	users            int           // guarded by crowds.mu
	writing, looking chan struct{} // each has a value during a turn
	waiters          backlog.Waiters

	mu      sync.Mutex
	pending []*request // guarded by mu
}

// A request is a change of a line.
type request struct {
	acquires string // the ID of the claim, if this is an Acquire
	op       func(*line, *backlog.Edit, driver.Instant) error
	err      error // counts when done is closed
	done     chan struct{}
}

// submit has r applied to the line of key, and returns its error.
func (b *backend) submit(ctx context.Context, key string, r *request) error {
	if err := driver.ValidateKey(key); err != nil {
		return err
	}
	c := b.crowds.enter(key)
	defer b.crowds.leave(key, c)
	r.done = make(chan struct{})
	c.mu.Lock()
	c.pending = append(c.pending, r)
	c.mu.Unlock()
	if c.awaitTurn(ctx, r) {
		if c.withdraw(r) {
			b.write(ctx, key, c, r)
		}
		<-c.writing
	} else if ctx.Err() != nil && c.withdraw(r) {
		return refused(fmt.Errorf("the record of %q is busy: %w", key, context.Cause(ctx)))
	}
	<-r.done
	return r.err
}

// write applies first, and the requests of its kind that wait once the record is locked. Grants
// are on disk before anybody hears of them.
func (b *backend) write(ctx context.Context, key string, c *crowd, first *request) {
	var edit *backlog.Edit
	batch, acquires := []*request{first}, first.acquires != ""
	// The batch is complete before the record and the clock are read. A holder counts its TTL from
	// when it sent its request. If that request joined later, its claim would end too early.
	fill := func() { batch = c.fill(batch) }
	found, failed := b.update(ctx, key, acquires, fill, func(l *line, now driver.Instant) (granted bool) {
		edit = c.waiters.Edit(&l.Line, l.backlogs, now)
		backlog.Sort(&l.Line, batch, func(r *request) string { return r.acquires })
		for _, r := range batch {
			r.err = r.op(l, edit, now)
			granted = granted || acquires && r.err == nil
		}
		l.backlogs = edit.Notes
		for _, id := range edit.Shown {
			l.presence[id] = b.alive.name()
		}
		return granted
	})
	if failed == nil {
		edit.Commit()
	}
	for _, r := range batch {
		if !found && errors.Is(r.err, driver.ErrLost) {
			r.err = &driver.LostError{Reason: driver.Deleted} // the line itself can't know that
		}
		r.err = cmp.Or(failed, r.err)
		close(r.done)
	}
}

// awaitTurn reports whether r has got the turn to write. If not, it is done, or ctx has ended.
func (c *crowd) awaitTurn(ctx context.Context, r *request) bool {
	select {
	case c.writing <- struct{}{}: // a release that need not wait needs no time either
		return true
	default:
	}
	select {
	case c.writing <- struct{}{}:
		return true
	case <-r.done:
	case <-ctx.Done():
	}
	return false
}

// fill adds pending requests to batch. Acquires stay apart: on a full disk they fail, and a
// renewal must not fail with them.
func (c *crowd) fill(batch []*request) []*request {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pending = slices.DeleteFunc(c.pending, func(r *request) bool {
		fits := len(batch) < maxBatch && (r.acquires == "") == (batch[0].acquires == "")
		if fits {
			batch = append(batch, r)
		}
		return fits
	})
	return batch
}

// withdraw takes r from the pending requests. It reports false if a batch has taken it.
func (c *crowd) withdraw(r *request) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := slices.Index(c.pending, r)
	if i >= 0 {
		c.pending = slices.Delete(c.pending, i, i+1)
	}
	return i >= 0
}

// crowds has the crowd of each key that is in use. The zero value has none.
type crowds struct {
	mu   sync.Mutex
	keys map[string]*crowd // guarded by mu
}

func (cs *crowds) enter(key string) *crowd {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.keys == nil {
		cs.keys = make(map[string]*crowd)
	}
	c := cs.keys[key]
	if c == nil {
		c = &crowd{writing: make(chan struct{}, 1), looking: make(chan struct{}, 1)}
		cs.keys[key] = c
	}
	c.users++
	return c
}

func (cs *crowds) leave(key string, c *crowd) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if c.users--; c.users == 0 && c.waiters.Empty() {
		delete(cs.keys, key)
	}
}
