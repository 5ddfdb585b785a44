package backlog

import (
	"errors"
	"iter"
	"slices"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/rule"
)

// A Queue lets a share pass the waiters of a [rule.Line] that it does not delay.
//
// A Line grants only its first waiter. If the waiters are in different processes, each needs a
// round trip after the one before it, and the queue never empties while shares arrive faster.
//
// A Queue only reorders waiters. The Line still checks each claim against the holders.
type Queue struct {
	Line    *rule.Line
	Notes   []Note // from the same record as Line
	InOrder bool   // no share may pass a waiter
}

// Acquire is like [rule.Line.Acquire], but also grants a share that delays no waiter ahead of it.
func (q Queue) Acquire(c driver.Claim, now rule.Instant) (driver.Grant, error) {
	l := q.Line
	if c.Exclusive() || l.Ready(c, now) || !q.mayPass(c) {
		return l.Acquire(c, now)
	}
	// Join the queue first, because the Line may reject c, for example if its grant has ended.
	queued := c
	queued.Queue = true
	if g, err := l.Acquire(queued, now); !errors.Is(err, driver.ErrHeld) {
		return g, err
	}
	head := slices.IndexFunc(l.Entries, func(e rule.Entry) bool { return !e.Held })
	i := slices.IndexFunc(l.Entries, func(e rule.Entry) bool { return e.Claim.ID == c.ID })
	entry := l.Entries[i]
	l.Entries = slices.Insert(slices.Delete(l.Entries, i, i+1), head, entry)
	return l.Acquire(c, now)
}

// Ready reports whether c already holds the key, or no other claim would block an Acquire of c.
func (q Queue) Ready(c driver.Claim, now rule.Instant) bool {
	return q.Line.Ready(c, now) || q.mayPass(c)
}

// mayPass reports whether the holders, the waiters ahead of c and c itself fit into the smallest
// capacity of those waiters and c. Each of them then has room, even if it is granted last.
func (q Queue) mayPass(c driver.Claim) bool {
	if q.InOrder || c.Exclusive() {
		return false
	}
	room := roomBesideHolders(q.Line)
	for ahead := range waiting(q.Line) {
		if ahead.ID == c.ID {
			break
		}
		if !room.take(ahead) || q.hidesAfter(ahead.ID) {
			return false
		}
	}
	return room.take(&c)
}

// hidesAfter reports whether hidden waiters may follow the waiter id. One of them could be a writer.
func (q Queue) hidesAfter(id string) bool {
	return slices.ContainsFunc(q.Notes, func(n Note) bool { return n.After == id })
}

// A room adds up claims that are to hold a key together.
type room struct {
	units    int64
	capacity int // the smallest capacity among the claims that take has added
}

func roomBesideHolders(l *rule.Line) room {
	r := room{capacity: driver.Unlimited}
	for i := range l.Entries {
		if e := &l.Entries[i]; e.Held {
			r.units += int64(e.Claim.Units())
		}
	}
	return r
}

// take adds c, and reports whether all claims still fit.
func (r *room) take(c *driver.Claim) bool {
	r.units += int64(c.Weight)
	r.capacity = min(r.capacity, c.Capacity)
	return r.units <= int64(r.capacity)
}

// waiting yields the claims of l's waiters, in order of arrival.
func waiting(l *rule.Line) iter.Seq[*driver.Claim] {
	return func(yield func(*driver.Claim) bool) {
		for i := range l.Entries {
			if e := &l.Entries[i]; !e.Held && !yield(&e.Claim) {
				return
			}
		}
	}
}
