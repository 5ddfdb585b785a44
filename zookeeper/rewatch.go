package zookeeper

import (
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"
)

// A rewatch holds back the first responses on a new connection until the ZooKeeper client has set its
// watches again. The client requests the changes since its last zxid, and reads that zxid without a
// lock. A response that arrived first would advance the zxid, and a waiter could then miss a release.
type rewatch struct {
	asked atomic.Bool // a request was sent whose response carries a zxid
	once  sync.Once
	done  chan struct{} // closed when responses may pass again; nil if the client has no watches
}

// sent notes a request that follows the connect request.
func (r *rewatch) sent(request []byte) {
	const opAuth, opSetWatches = 100, 101
	if r.done == nil || len(request) < headSize {
		return
	}
	switch binary.BigEndian.Uint32(request[8:]) {
	case opAuth: // never hold back this response: the client sends nothing else until it arrives
	case opSetWatches:
		r.end()
	default:
		r.asked.Store(true)
	}
}

// wait blocks until a response may be passed to the client.
func (r *rewatch) wait() {
	if !r.asked.Load() {
		return
	}
	select {
	case <-r.done:
	case <-time.After(time.Second): // the client sets no watches if its last one ended while it was connecting
		r.end()
	}
}

func (r *rewatch) end() { r.once.Do(func() { close(r.done) }) }

// watching reports whether the client has any watch.
func (b *backend) watching() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.watches) > 0
}
