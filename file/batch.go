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
	"github.com/pawlock/pawl/internal/rule"
)

// maxBatch is the most requests in one write. It limits how long the record stays locked.
const maxBatch = 256

// A keyGroup is the state shared by a backend's goroutines that use the same key. They take turns to
// open the key's record, so they need few file descriptors. The goroutine whose turn it is to
// write also applies the pending requests of the others, as one batch.
type keyGroup struct {
	users            int           // guarded by keyGroups.mu
	writing, reading chan struct{} // semaphores of size 1, for writing and for reading the record
	waiters          backlog.Waiters

	mu      sync.Mutex
	pending []*request // guarded by mu
}

// A request is one operation that changes a key's holders or waiters.
type request struct {
	acquires string // the ID of the claim, if this is an Acquire
	op       func(*line, *backlog.Edit, rule.Instant) error
	err      error // the request's result; valid once done is closed
	done     chan struct{}
}

// submit applies r to the record of key, possibly in another goroutine's batch, and returns r's error.
func (b *backend) submit(ctx context.Context, key string, r *request) error {
	if err := driver.ValidateKey(key); err != nil {
		return err
	}
	c := b.keyGroups.enter(key)
	defer b.keyGroups.leave(key, c)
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

// write locks the record, and applies the caller's request (first) together with the pending
// requests that [keyGroup.fill] selects. Grants are flushed to disk before any request is marked as
// done.
func (b *backend) write(ctx context.Context, key string, c *keyGroup, first *request) {
	var edit *backlog.Edit
	batch, acquires := []*request{first}, first.acquires != ""
	// The batch must be complete before the record and the clock are read. A holder counts its TTL
	// from when it sent its request. If a request could join after the clock was read, its claim
	// would expire in the record earlier than the holder expects.
	fill := func() { batch = c.fill(batch) }
	found, failed := b.update(ctx, key, acquires, fill, func(l *line, now rule.Instant) (granted bool) {
		edit = c.waiters.Edit(&l.Line, l.backlogs, now)
		backlog.Sort(&l.Line, batch, func(r *request) string { return r.acquires })
		for _, r := range batch {
			r.err = r.op(l, edit, now)
			if acquires && r.err == nil {
				granted = true
			}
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
			r.err = &driver.LostError{Reason: driver.Deleted} // r.op ran on an empty queue, and could not tell that the record file is missing
		}
		r.err = cmp.Or(failed, r.err)
		close(r.done)
	}
}

// awaitTurn waits for the caller's turn to write. It returns false if another goroutine's batch
// completes r first, or if ctx is done.
func (c *keyGroup) awaitTurn(ctx context.Context, r *request) bool {
	select {
	case c.writing <- struct{}{}:
		// Try this first, without looking at ctx. If nobody else is writing, a release then
		// succeeds even if its ctx is already done.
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

// fill moves pending requests into batch. Acquires are never batched with other requests. On a full
// disk, a write that adds a claim can fail, and a renewal in the same batch would fail with it.
func (c *keyGroup) fill(batch []*request) []*request {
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

// withdraw removes r from the pending requests. It returns false if a batch has already taken r.
func (c *keyGroup) withdraw(r *request) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := slices.Index(c.pending, r)
	if i >= 0 {
		c.pending = slices.Delete(c.pending, i, i+1)
	}
	return i >= 0
}

// keyGroups maps each key that is in use to its [keyGroup]. The zero value is ready for use.
type keyGroups struct {
	mu   sync.Mutex
	keys map[string]*keyGroup // guarded by mu
}

func (cs *keyGroups) enter(key string) *keyGroup {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.keys == nil {
		cs.keys = make(map[string]*keyGroup)
	}
	c := cs.keys[key]
	if c == nil {
		c = &keyGroup{writing: make(chan struct{}, 1), reading: make(chan struct{}, 1)}
		cs.keys[key] = c
	}
	c.users++
	return c
}

func (cs *keyGroups) leave(key string, c *keyGroup) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if c.users--; c.users == 0 && c.waiters.Empty() {
		delete(cs.keys, key)
	}
}
