package zookeeper

import (
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"
)

// A rewatch keeps back the first answers on a new connection until the client has set its
// watches again. The client asks for the changes since its last zxid, and reads that without a
// lock. An answer that came first would raise it, and a waiter could miss a release.
type rewatch struct {
	asked atomic.Bool // a request was sent whose answer has a zxid
	once  sync.Once
	done  chan struct{} // nil if the client has no watches
}

// sent notes a request that follows the connect request.
func (r *rewatch) sent(request []byte) {
	const opAuth, opSetWatches = 100, 101
	if r.done == nil || len(request) < headSize {
		return
	}
	switch binary.BigEndian.Uint32(request[8:]) {
	case opAuth: // the client sends nothing else before it has the answer
	case opSetWatches:
		r.end()
	default:
		r.asked.Store(true)
	}
}

// wait returns when the client may have an answer.
func (r *rewatch) wait() {
	if !r.asked.Load() {
		return
	}
	select {
	case <-r.done:
	case <-time.After(time.Second): // its last watch ended while it connected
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
