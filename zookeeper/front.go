package zookeeper

import (
	"math"
	"slices"
	"time"
)

// readFront reads the nodes that decide on l.about: its own, the one right ahead, and those up
// to the first waiter. Nobody overtakes, so the rest wait too.
//
// It reports false if the claim's own node has vanished. Another node that vanishes may have
// moved, but then the key has a new version, and no claim is confirmed on this line.
func (b *backend) readFront(l *line, f *front) (whole bool, err error) {
	size := min(l.requester.Capacity/max(l.requester.Weight, 1), 32) + 1
	if l.fullRead {
		size = math.MaxInt
	}
	for from, near := uint64(0), f.near; ; size, near = 2*size, nil {
		var first []string
		first, from, l.skipped = f.between(from, f.end, size)
		read, err := b.readNodes(l, slices.Concat(first, near))
		if err != nil {
			return false, err
		}
		for _, e := range read {
			if e.vanished() {
				f.drop(e.name)
			}
		}
		if l.skipped == 0 || slices.ContainsFunc(read[:len(first)], func(e *entry) bool { return !e.vanished() && e.Token == 0 }) {
			return f.near == nil || l.find(l.requester.ID) >= 0, nil
		}
	}
}

// unread returns those of names that l has no entry for.
func unread(l *line, names []string) []string {
	read := make(map[string]bool, len(l.entries))
	for _, e := range l.entries {
		read[e.name] = true
	}
	return slices.DeleteFunc(names, func(name string) bool { return read[name] })
}

// surveyDue reports whether the caller should read all nodes ahead of it. One claim of a
// process does so a few times in a TTL. So the waiters of dead processes end together, and not
// one TTL after the other.
func (b *backend) fullReadDue(key string, ttl time.Duration) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if last, _ := b.fullReads.Get(key); time.Since(last) < ttl/4 {
		return false
	}
	b.fullReads.Set(key, time.Now())
	return true
}
