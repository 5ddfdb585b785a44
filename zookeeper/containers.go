package zookeeper

import (
	"errors"
	"sync"
	"time"

	"github.com/go-zookeeper/zk"
)

const (
	fewContainers = 100              // the client leaves this many of its newest containers for the server to delete
	containerAge  = 10 * time.Second // the client deletes no container younger than this, because its key may soon be used again
)

// containers lists the keys' container nodes that this client has created, so that it can delete them
// itself. By default the server deletes only 10,000 empty containers a minute, and a client with
// high-cardinality keys creates more than that.
type containers struct {
	mu   sync.Mutex
	made []container // oldest first; guarded by mu
}

type container struct {
	dir   string
	since time.Time
}

// madeDir records a new container node, and deletes up to two old ones in the background. Deleting
// them is safe. The server rejects the deletion if the container has a claim. No fencing token depends
// on an empty container either, because the server itself may delete one at any moment.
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
