package zookeeper

import (
	"path"
	"sync"
	"sync/atomic"

	"github.com/go-zookeeper/zk"
)

// minGroupSize is how many claims of a session must wait for one key to share a listing.
const minGroupSize = 8

// A waiterGroup is the claims of one session that wait for the same key. They share a listing. A nil
// group shares nothing.
type waiterGroup struct {
	dir     string // the path of the key's container node
	size    int    // the number of waiters in the group; guarded by backend.mu
	listing atomic.Pointer[listing]

	// listingMu is read-locked from a Create until its name is in the listing, and write-locked while the
	// children are listed. The listing therefore misses no node that the group has created.
	listingMu sync.RWMutex
}

// waiterGroup returns the group that waits for the key at dir, or nil if it has fewer than
// minGroupSize claims.
func (b *backend) waiterGroup(dir string) *waiterGroup {
	b.mu.Lock()
	defer b.mu.Unlock()
	if c := b.states.groups[dir]; c != nil && c.size >= minGroupSize {
		return c
	}
	return nil
}

// create creates an ephemeral sequential node below dir, whose name begins with stem, and returns its
// path. If the key has a waiter group, it adds the name to the group's listing.
func (b *backend) create(dir, stem string, d data) (string, error) {
	c := b.waiterGroup(dir)
	if c != nil {
		c.listingMu.RLock()
		defer c.listingMu.RUnlock()
	}
	made, err := b.conn.Create(dir+"/"+stem, encode(d), zk.FlagEphemeral|zk.FlagSequence, b.login.acl())
	if c != nil && err == nil {
		c.listing.Load().add(path.Base(made))
	}
	return made, err
}

// list returns the child names of l's container node, which the caller has just read. If l.requester
// is set and the names can be sorted, it also returns a [front], which locates that claim among them.
// If the claim's [waiterGroup] has already listed the children, and that listing is up to date, list
// sends no request. It then returns the front without the names, and sets l.shared.
func (b *backend) list(l *line) ([]string, *front, error) {
	if l.requester == nil {
		names, _, err := b.conn.Children(l.dir)
		return names, nil, err
	}

	c := b.waiterGroup(l.dir)
	if c != nil {
		f := c.front(l)
		if f == nil {
			c.listingMu.Lock()
			defer c.listingMu.Unlock()
			f = c.front(l) // another claim may have updated the listing while we waited for the mutex
		}
		l.shared = f != nil
		if l.shared {
			return nil, f, nil
		}
	}

	names, st, err := b.conn.Children(l.dir)
	if err != nil {
		return nil, nil, err
	}
	s := newListing(names, st)
	if s == nil {
		return names, nil, nil
	}

	f := s.front(l.requester.ID) // before s is shared, because from then on other goroutines can remove names from it
	if c != nil {
		c.listing.Store(s)
	}
	return names, f, nil
}

// front locates l.requester in the group's listing. It returns nil if the children must be listed
// again.
func (c *waiterGroup) front(l *line) *front {
	s := c.listing.Load()
	switch {
	case s == nil || !s.complete(&l.stat):
		return nil
	case s.surplus(&l.stat) > int(l.stat.NumChildren)/16: // each name of a deleted node may cost a request
		return nil
	}

	f := s.front(l.requester.ID)
	switch {
	case f.near == nil, // the claim has no node in the listing, but may have moved since the container node was read
		f.repeated: // the claim needs all names to find its duplicate node
		return nil
	}
	return f
}
