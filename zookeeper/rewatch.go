package zookeeper

import (
	"encoding/binary"
	"sync"
	"sync/atomic"
	"time"
)

// A rewatch holds back the first responses on a new connection until the ZooKeeper client has set its
// watches again. When it sets them, the client asks for the changes since the last transaction ID
// (zxid) that it has seen, and it reads that zxid without a lock. If another response arrived first,
// it would advance the zxid. The changes in between would not be reported, so a waiter could miss a
// release.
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
	case opAuth: // never hold back the auth response: the client sends nothing else until it arrives
	case opSetWatches:
		r.end()
	default:
		r.asked.Store(true)
	}
}

// wait holds back an incoming response until the ZooKeeper client has sent the request that sets its
// watches again, or for at most a second. It returns immediately if no request has been sent whose
// response would advance the client's zxid.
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
