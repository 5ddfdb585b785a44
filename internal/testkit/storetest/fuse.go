package storetest

import (
	"sync"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// A fuse proxies the connections of one client, and blows at a chosen request. From then on it
// forwards nothing, not even the client's disconnect, so the servers keep open, silent connections.
// Each read from the client counts as one request.
type fuse struct {
	proxies []*testserver.Proxy
	addrs   []string      // the addresses for the client, one for each server
	blown   chan struct{} // closed when the fuse blows

	mu       sync.Mutex
	requests int  // the requests since arm; guarded by mu
	limit    int  // the most requests to forward, or 0 for no limit; guarded by mu
	silent   bool // guarded by mu
}

func newFuse(t *testing.T, servers []string) *fuse {
	f := &fuse{blown: make(chan struct{})}
	for _, server := range servers {
		p := testserver.StartProxy(t, server)
		f.proxies, f.addrs = append(f.proxies, p), append(f.addrs, p.Addr)
	}
	for _, p := range f.proxies {
		p.Watch(f.count)
	}
	return f
}

// arm makes the fuse blow after limit more requests, or never if limit is 0. It returns the number of
// requests since the last call.
func (f *fuse) arm(limit int) (passed int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	passed, f.requests, f.limit = f.requests, 0, limit
	return passed
}

func (f *fuse) blow() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.fallSilent()
}

// count blows the fuse at the first request past the limit. It also silences a connection that is
// opened later, before any of its data is forwarded.
func (f *fuse) count(dir testserver.Direction) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if dir == testserver.Requests {
		f.requests++
	}
	if f.silent || f.limit > 0 && f.requests > f.limit {
		f.fallSilent()
	}
}

func (f *fuse) fallSilent() {
	for _, p := range f.proxies {
		p.Silence()
	}
	if !f.silent {
		f.silent = true
		close(f.blown)
	}
}

func (f *fuse) intact() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !f.silent
}

// mend closes all connections and accepts new ones, so that the client can close quickly.
func (f *fuse) mend() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range f.proxies {
		p.Cut()
	}
	f.silent, f.limit = false, 0
}
