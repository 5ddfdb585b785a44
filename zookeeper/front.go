package zookeeper

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// readFront reads the nodes that decide on l.about: its own, the one right ahead, and those up
// to the first waiter. Nobody overtakes, so the rest wait too. The names must be in order.
//
// It reports false if the claim's own node has vanished. Another node that vanishes may have
// moved, but then the key has a new version, and no claim is confirmed on this line.
func (b *backend) readFront(l *line, names []string) (whole bool, err error) {
	prefix := namePrefix(l.about.ID)
	own := slices.IndexFunc(names, func(name string) bool { return strings.HasPrefix(name, prefix) })
	rest, near := names, []string(nil)
	if own >= 0 {
		from := max(own-1, 0)
		rest, near, l.unread = names[:from], names[from:own+1], names[own+1:]
	}
	size := min(l.about.Capacity/max(l.about.Weight, 1), 32) + 1
	if l.survey {
		size = len(rest)
	}
	for ; len(rest)+len(near) > 0; size *= 2 {
		front := rest[:min(size, len(rest))]
		read, err := b.readNodes(l, slices.Concat(front, near))
		if err != nil {
			return false, err
		}
		rest, near = rest[len(front):], nil
		if slices.ContainsFunc(read[:len(front)], func(e *entry) bool { return !e.vanished() && e.Token == 0 }) {
			break
		}
	}
	l.skipped, l.unread = len(rest), slices.Concat(rest, l.unread)
	return own < 0 || l.find(l.about.ID) >= 0, nil
}

// surveyDue reports whether the caller should read all nodes ahead of it. One claim of a
// process does so a few times in a TTL. So the waiters of dead processes end together, and not
// one TTL after the other.
func (b *backend) surveyDue(key string, ttl time.Duration) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if last, _ := b.surveys.Get(key); time.Since(last) < ttl/4 {
		return false
	}
	b.surveys.Set(key, time.Now())
	return true
}

// inOrder returns names in order of arrival, or false if they don't tell it. They don't if
// another library has made one, or if the counter of the key is near its end.
func inOrder(names []string) ([]string, bool) {
	type numbered struct {
		number uint64
		name   string
	}
	list := make([]numbered, len(names))
	for i, name := range names {
		at := max(len(name)-10, 0)
		n, err := strconv.ParseUint(name[at:], 10, 64)
		if err != nil || n >= 2e9 || !strings.HasSuffix(name[:at], "-lock-") {
			return nil, false
		}
		list[i] = numbered{n, name}
	}
	slices.SortFunc(list, func(x, y numbered) int { return cmp.Compare(x.number, y.number) })
	sorted := make([]string, len(list))
	for i, n := range list {
		if i > 0 && n.number == list[i-1].number {
			return nil, false
		}
		sorted[i] = n.name
	}
	return sorted, true
}
