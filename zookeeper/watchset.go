package zookeeper

import (
	"sync"

	"github.com/go-zookeeper/zk"
)

// A watchSet has a session's watches. All waiters for a node share one, because the ZooKeeper client
// can't cancel a watch.
type watchSet struct {
	mu     sync.Mutex
	byPath map[string]*watch
}

// A watch has a node's content at the time it was read, and a channel that is closed when the node
// changes, or when ZooKeeper stops watching it.
type watch struct {
	raw     []byte
	stat    zk.Stat
	changed chan struct{}
	deleted bool // the node was deleted; set before changed is closed
}

// watch returns a watch on the node at path, or zk.ErrNoNode.
func (s *watchSet) watch(conn client, path string) (*watch, error) {
	s.mu.Lock()
	w := s.byPath[path]
	s.mu.Unlock()
	if w != nil {
		return w, nil
	}
	raw, st, events, err := conn.GetW(path)
	if err != nil {
		return nil, err
	}
	w = &watch{raw: raw, stat: *st, changed: make(chan struct{})}
	s.mu.Lock()
	s.byPath[path] = w
	s.mu.Unlock()
	go func() {
		w.deleted = (<-events).Type == zk.EventNodeDeleted // an event also arrives when the session ends, so this never blocks forever
		s.mu.Lock()
		if s.byPath[path] == w {
			delete(s.byPath, path)
		}
		s.mu.Unlock()
		close(w.changed)
	}()
	return w, nil
}

// watching reports whether there is any watch.
func (s *watchSet) watching() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.byPath) > 0
}
