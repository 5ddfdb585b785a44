// Package backlog keeps a long queue out of a record that is written whole at each change.
//
// Once a queue is long, a backend writes only its next few waiters into the record: they are
// shown. Its later ones stay in its memory, each with its time of arrival: they are hidden. The
// write that takes a shown waiter out of the queue puts the first hidden one in, at the place of
// its arrival.
//
// So the order is that of a whole queue. A claim that came after a hidden waiter also came after
// the shown ones, and can't overtake them. That binds clients that know nothing of backlogs, too.
// Holders are always in the record, so exclusion does not depend on this package.
package backlog

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
)

const (
	long  = 100 // waiters, from which on a queue is long
	shown = 16  // waiters that a backend adds to a long queue
)

// A Note tells the readers of a record about the hidden waiters of one backend.
type Note struct {
	After string        `json:"after"` // the ID of its last shown waiter; the note ends with that wait
	Count int           `json:"count"`
	Last  time.Duration `json:"last"` // when the last one came, on the clock of the line
}

// Inspect is l.Inspect, and also counts the hidden waiters.
func Inspect(l *driver.Line, notes []Note, limit int, now driver.Instant) driver.State {
	s := l.Inspect(limit, now)
	for _, n := range notes {
		if waits(l, n.After) {
			s.Waiting += n.Count
		}
	}
	return s
}

// Waiters are those of one backend for one key. The zero value has none.
type Waiters struct {
	mu     sync.Mutex
	shown  []string                 // guarded by mu
	hidden []*waiter                // by Since, which no two share; guarded by mu
	byID   map[string]*waiter       // the hidden ones; guarded by mu
	turns  map[string]chan struct{} // by ID; guarded by mu
}

type waiter struct {
	driver.Entry               // belongs to the Edit that is under way
	left         chan struct{} // closed when it is not hidden any more
}

// Empty reports whether nobody loses a place if ws is forgotten.
func (ws *Waiters) Empty() bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return len(ws.shown) == 0
}

// Hides reports whether id is a hidden waiter.
func (ws *Waiters) Hides(id string) bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	return ws.byID[id] != nil
}

// AwaitShown waits while c is hidden, and reports whether that has ended. If not, ctx has ended,
// or it is time for c to ask again.
func (ws *Waiters) AwaitShown(ctx context.Context, c driver.Claim) bool {
	ws.mu.Lock()
	w := ws.byID[c.ID]
	ws.mu.Unlock()
	if w == nil {
		return true
	}
	select {
	case <-w.left:
		return true
	case <-ctx.Done():
	case <-time.After(c.TTL / 2):
	}
	return false
}

// Turn returns a channel that gets a value when Wake sees that id can have the lock.
func (ws *Waiters) Turn(id string) (turn <-chan struct{}, leave func()) {
	c := make(chan struct{}, 1)
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if ws.turns == nil {
		ws.turns = make(map[string]chan struct{})
	}
	ws.turns[id] = c
	return c, func() {
		ws.mu.Lock()
		defer ws.mu.Unlock()
		if ws.turns[id] == c {
			delete(ws.turns, id)
		}
	}
}

// Wake tells the waiters at the head of l for which there is room, up to the first that does not
// wait for its Turn here. One write can grant them all. It is a hint: the rule decides.
func (ws *Waiters) Wake(l *driver.Line) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	var units int64
	for i := range l.Entries {
		if e := &l.Entries[i]; e.Held {
			units += int64(e.Claim.Units())
		}
	}
	for i := range l.Entries {
		if l.Entries[i].Held {
			continue
		}
		c := &l.Entries[i].Claim
		turn := ws.turns[c.ID]
		if turn == nil || units+int64(c.Weight) > int64(c.Capacity) {
			return
		}
		select {
		case turn <- struct{}{}:
		default:
		}
		units += int64(c.Units())
	}
}

// Sort puts requests into the order of their claims in l, and newcomers last. Then one write can
// grant several, although none gets the lock before the one ahead of it.
func Sort[R any](l *driver.Line, requests []R, id func(R) string) {
	if len(requests) < 2 {
		return
	}
	fromEnd := make(map[string]int, len(l.Entries))
	for i := range l.Entries {
		fromEnd[l.Entries[i].Claim.ID] = len(l.Entries) - i
	}
	slices.SortStableFunc(requests, func(a, b R) int { return fromEnd[id(b)] - fromEnd[id(a)] })
}

// find returns the entry of id, or nil. It begins at the end, where the waiters are.
func find(l *driver.Line, id string) *driver.Entry {
	for i := len(l.Entries) - 1; i >= 0; i-- {
		if l.Entries[i].Claim.ID == id {
			return &l.Entries[i]
		}
	}
	return nil
}

func waits(l *driver.Line, id string) bool {
	e := find(l, id)
	return e != nil && !e.Held
}
