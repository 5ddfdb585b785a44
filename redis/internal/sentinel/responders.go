package sentinel

import (
	"bytes"
	"sync"
	"sync/atomic"
)

// responders tells which server has responded to a script. A client library does not say that, and
// can move to another master at any moment. Evidence for the new master must not count for a grant
// of the old one.
type responders struct {
	reads    atomic.Uint64 // from all connections that carry scripts
	lastRead sync.Map      // by a server's address, an *atomic.Uint64 with the number of its last read
}

// mark returns the argument for a later call of since. Call it before you send the script.
func (r *responders) mark() uint64 { return r.reads.Load() }

// since returns the server that has responded since mark, unless none or several have.
func (r *responders) since(mark uint64) (address string, known bool) {
	servers := 0
	for key, last := range r.lastRead.Range {
		if last.(*atomic.Uint64).Load() > mark {
			address = key.(string)
			servers++
		}
	}
	return address, servers == 1
}

// noteRead records a read from the server at address.
func (r *responders) noteRead(address string) {
	value, found := r.lastRead.Load(address)
	if !found {
		value, _ = r.lastRead.LoadOrStore(address, new(atomic.Uint64))
	}
	last, number := value.(*atomic.Uint64), r.reads.Add(1)
	for old := last.Load(); old < number && !last.CompareAndSwap(old, number); {
		old = last.Load()
	}
}

// hasScript reports whether a write contains the command EVAL or EVALSHA. That sets a connection
// apart from subscriptions, and from those to the sentinels that a library has discovered.
func hasScript(written []byte) bool {
	lower := bytes.ToLower(written)
	return bytes.Contains(lower, []byte("$4\r\neval\r\n")) || bytes.Contains(lower, []byte("$7\r\nevalsha\r\n"))
}
