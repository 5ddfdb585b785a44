package zookeeper

import (
	"path"
	"sync"
	"sync/atomic"

	"github.com/go-zookeeper/zk"
)

// crowdSize is how many claims of a session must wait for one key to share a listing.
const minGroupSize = 8

// A crowd is the claims of a session that wait for one key. A nil crowd shares nothing.
type waiterGroup struct {
	dir     string // the node of the key
	size    int    // guarded by backend.mu
	listing atomic.Pointer[listing]

	// asking is held for reading from a Create until its name is in the listing, and for writing
	// while the names are read. So the listing misses no node that the crowd has made.
	asking sync.RWMutex
}

// crowd returns the claims that wait below dir, or nil if they are few.
func (b *backend) waiterGroup(dir string) *waiterGroup {
	b.mu.Lock()
	defer b.mu.Unlock()
	if c := b.states.groups[dir]; c != nil && c.size >= minGroupSize {
		return c
	}
	return nil
}

// create makes the next node below dir, with a name that begins with stem. It returns its path.
func (b *backend) create(dir, stem string, d data) (string, error) {
	c := b.waiterGroup(dir)
	if c != nil {
		c.asking.RLock()
		defer c.asking.RUnlock()
	}
	made, err := b.conn.Create(dir+"/"+stem, encode(d), zk.FlagEphemeral|zk.FlagSequence, b.acl())
	if c != nil && err == nil {
		c.listing.Load().add(path.Base(made))
	}
	return made, err
}

// list returns the names below the key of l, whose node was read just before. If l is about a claim
// and the names tell the order, it returns the front of that claim too. If the listing of a crowd
// will do, it returns only the front, and sets l.shared.
func (b *backend) list(l *line) ([]string, *front, error) {
	if l.requester == nil {
		names, _, err := b.conn.Children(l.dir)
		return names, nil, err
	}
	c := b.waiterGroup(l.dir)
	if c != nil {
		f := c.front(l)
		if f == nil {
			c.asking.Lock()
			defer c.asking.Unlock()
			f = c.front(l) // another claim may have brought the listing up to date
		}
		if l.shared = f != nil; l.shared {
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
	f := s.front(l.requester.ID) // before others can drop names
	if c != nil {
		c.listing.Store(s)
	}
	return names, f, nil
}

// front returns the front of l.about in the listing of c, or nil if the names must be read again.
func (c *waiterGroup) front(l *line) *front {
	s := c.listing.Load()
	switch {
	case s == nil || !s.complete(&l.stat):
		return nil
	case s.surplus(&l.stat) > int(l.stat.NumChildren)/16: // each name too many may cost a request
		return nil
	}
	// A claim without a node may have moved since the key's node was read. A claim with two must
	// find the second.
	if f := s.front(l.requester.ID); f.near != nil && !f.repeated {
		return f
	}
	return nil
}
