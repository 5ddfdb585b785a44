package zookeeper

import (
	"math"
	"slices"
	"time"
)

// readFront reads the nodes that determine whether l.requester has room: its own, the one directly
// ahead, and all from the head of the queue to the first waiter. Grants follow queue order, so the
// remaining nodes are waiters too.
//
// whole is false if the claim's own node was deleted before it could be read. Another missing node may
// belong to a claim that moved to a different session. That is safe, because a move changes the
// version of the key's container node, so any grant based on l fails.
func (b *backend) readFront(l *line, f *front) (whole bool, err error) {
	size := min(l.requester.Capacity/max(l.requester.Weight, 1), 32) + 1
	if l.fullRead {
		size = math.MaxInt
	}

	// Read from the head of the queue, in pages that double in size.
	var from uint64
	near := f.near
	for {
		var page []string
		page, from, l.skipped = f.between(from, f.end, size)
		read, err := b.readNodes(l, slices.Concat(page, near))
		if err != nil {
			return false, err
		}
		for _, e := range read {
			if e.vanished() {
				f.drop(e.name)
			}
		}

		isWaiter := func(e *entry) bool { return !e.vanished() && e.Token == 0 }
		if l.skipped == 0 || slices.ContainsFunc(read[:len(page)], isWaiter) {
			hadNoNode := f.near == nil
			return hadNoNode || l.find(l.requester.ID) >= 0, nil
		}

		size *= 2
		near = nil // they were read with the first page
	}
}

// unread returns the names for which l has no entry.
func unread(l *line, names []string) []string {
	read := make(map[string]bool, len(l.entries))
	for _, e := range l.entries {
		read[e.name] = true
	}
	return slices.DeleteFunc(names, func(name string) bool { return read[name] })
}

// fullReadDue reports whether the caller should read all nodes ahead of it. For each key, it returns
// true to this session's claims at most four times per TTL. Another session's claim can be deleted
// only a TTL after it was first read. Without these reads, n dead waiters would take n TTLs to
// expire, instead of expiring together.
func (b *backend) fullReadDue(key string, ttl time.Duration) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if last, _ := b.fullReads.Get(key); time.Since(last) < ttl/4 {
		return false
	}
	b.fullReads.Set(key, time.Now())
	return true
}
