package zookeeper

import (
	"errors"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"
)

const (
	fewContainers = 100              // so many are left to the server
	containerAge  = 10 * time.Second // a younger one stays, because its key may be used again
)

// containers are the nodes of keys that a client has made. By default the server deletes only
// 10,000 empty containers a minute, and a client with a key for each order makes more.
type containers struct {
	mu   sync.Mutex
	made []container // oldest first; guarded by mu
}

type container struct {
	dir   string
	since time.Time
}

// madeDir notes a new container, and deletes up to two old ones. The server refuses that for a
// key with a claim. It may delete any other container itself at any moment, so no token depends on one.
func (b *backend) madeDir(dir string) {
	cs := &b.pool.containers
	cs.add(dir)
	for range 2 {
		old, ok := cs.takeOld()
		if !ok {
			return
		}
		b.mu.Lock()
		if !b.closed {
			b.running.Go(func() {
				if errors.Is(b.conn.Delete(old, -1), zk.ErrNotEmpty) {
					cs.add(old)
				}
			})
		}
		b.mu.Unlock()
	}
}

func (cs *containers) add(dir string) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	cs.made = append(cs.made, container{dir, time.Now()})
}

func (cs *containers) takeOld() (dir string, ok bool) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if len(cs.made) <= fewContainers || time.Since(cs.made[0].since) < containerAge {
		return "", false
	}
	dir, cs.made = cs.made[0].dir, cs.made[1:]
	return dir, true
}
