package zookeeper

import (
	"context"
	"slices"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/trywait"
)

// Shares are granted one at a time, in queue order. A try (a claim without Queue) can therefore be
// blocked by waiters that leave it room, and have just not been granted yet. That is no contention,
// so the try waits for them. This file only decides whether it waits, and never whether it holds.

// The first waiter counts as dead or frozen if it has had room for stallTime without being granted.
// On a slow store it gets stallReads times the duration of a read of the queue.
const (
	stallTime  = 2 * time.Second
	stallReads = 4
)

// A tryWait is the state of a try that waits for the shares ahead of it.
type tryWait struct {
	began       time.Time
	readSent    time.Time // when the latest read of the queue began
	slowestRead time.Duration
	readAll     bool // the next read must include all nodes ahead
	sawAll      bool // a read has included them
	noRoom      bool // a read has shown that the try does not fit
}

// A readyWaiter is the first waiter of a queue, from the time when this session saw that it has room.
type readyWaiter struct {
	path  string
	since time.Time
}

// A tryAction is what a try does if it can't be granted yet.
type tryAction int

const (
	tryReject  tryAction = iota // report that the key is held
	tryReread                   // read the queue again
	tryEnqueue                  // create the claim's node
)

// blockedTry handles a try that can't be granted at position i yet, and may wait for the queue to
// change. If the try has no node, i is len(l.entries).
func (a *attempt) blockedTry(l *line, i int) tryAction {
	w := &a.tryWait
	hasNode := i < len(l.entries)
	wasWaiter := hasNode && l.entries[i].Queue // this is the last attempt of a waiter, whose time is over
	first := l.firstOfShares(i, a.c)
	if w.noRoom = w.noRoom || first == nil; w.noRoom || wasWaiter {
		w.readAll = false
		if a.awaitTransient(l, i) {
			return tryReread
		}
		return tryReject
	}
	if a.overloaded(l, i, first) {
		return tryReject
	}
	if w.began.IsZero() {
		w.began = time.Now()
	}
	w.slowestRead = max(w.slowestRead, time.Since(w.readSent))
	stalls := a.readySince(l.key, first.path).Add(max(trywait.Limit(a.ctx, w.began, a.stallTime), stallReads*w.slowestRead))
	w.sawAll = w.sawAll || l.skipped == 0
	w.readAll = !w.sawAll // a writer may be among the nodes that were skipped
	switch {
	case w.readSent.After(stalls):
		return tryReject
	case w.readAll:
		return tryReread
	case !hasNode:
		return tryEnqueue
	}
	ctx, cancel := context.WithDeadline(a.ctx, stalls)
	defer cancel()
	// Watch the node directly ahead, so that each grant wakes only one try. The nodes are not read
	// atomically, so that one may already hold.
	ahead := l.entries[i-1]
	if ahead.Token != 0 {
		ahead = first
	}
	a.awaitChange(ctx, l, ahead)
	return tryReread
}

// overloaded reports whether the store is falling behind with the waiters from first to position i.
// Further tries would then pile up until all of them time out, and the waiters with them.
//
// A long queue alone may be a burst, and an old one may only have waited for a writer.
func (a *attempt) overloaded(l *line, i int, first *entry) bool {
	newest := l.entries[min(i, len(l.entries)-1)]
	old := time.Duration(newest.stat.Ctime-first.stat.Ctime)*time.Millisecond > a.stallTime/4
	waiters := i - slices.Index(l.entries, first) + l.skipped
	long := time.Duration(waiters)*time.Since(a.tryWait.readSent) > a.stallTime/8 // each grant needs a read
	return old && long
}

// readySince returns when this session first saw that the key's first waiter, whose node is at path,
// has room. All tries share that time, so a dead waiter delays only the first ones.
func (b *backend) readySince(key, path string) time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	w, _ := b.readyWaiters.Get(key)
	if w.path != path {
		w = readyWaiter{path, time.Now()}
		b.readyWaiters.Set(key, w)
	}
	return w.since
}

// firstOfShares returns the first waiter, if the waiters ahead of position i and then the share c can
// all be granted without any release. Otherwise it returns nil. It ignores nodes that were not read.
func (l *line) firstOfShares(i int, c driver.Claim) (first *entry) {
	var units int64
	for _, e := range l.entries[:i] {
		if e.Token == 0 && first == nil {
			first = e
		}
		switch {
		case e.Token != 0, units+int64(e.Weight) <= int64(e.Capacity):
			units += int64(e.units())
		case e.Queue: // unlike a try without room, it will not leave
			return nil
		}
	}
	if units+int64(c.Weight) > int64(c.Capacity) {
		return nil
	}
	return first
}
