package storetest

import (
	"net"
	"sync"
	"testing"
)

// A fuse carries the connections of one client, and blows at a chosen request. From then on
// nothing passes, not even that the client hangs up: the servers keep open, silent connections.
// A request is what one read from the client brings.
type fuse struct {
	addrs []string      // for the client, one for each server
	blown chan struct{} // closed when it falls silent

	mu       sync.Mutex
	requests int        // that have passed since arm; guarded by mu
	limit    int        // of requests, 0 for none; guarded by mu
	silent   bool       // guarded by mu
	conns    []net.Conn // guarded by mu
}

func newFuse(t *testing.T, servers []string) *fuse {
	f := &fuse{blown: make(chan struct{})}
	t.Cleanup(f.mend)
	for _, server := range servers {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		f.addrs = append(f.addrs, l.Addr().String())
		go f.accept(l, server)
	}
	return f
}

// arm lets limit more requests pass. It returns how many have passed since the last call.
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

func (f *fuse) fallSilent() {
	if !f.silent {
		f.silent = true
		close(f.blown)
	}
}

// mend closes all connections and welcomes new ones, so that the client can close quickly.
func (f *fuse) mend() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.conns {
		c.Close()
	}
	f.conns, f.silent, f.limit = nil, false, 0
}

func (f *fuse) accept(l net.Listener, addr string) {
	for {
		client, err := l.Accept()
		if err != nil {
			return
		}
		f.keep(client)
		if !f.passes(false) {
			continue
		}
		server, err := net.Dial("tcp", addr)
		if err != nil {
			client.Close()
			continue
		}
		f.keep(server)
		go f.carry(client, server, true)
		go f.carry(server, client, false)
	}
}

func (f *fuse) keep(c net.Conn) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.conns = append(f.conns, c)
}

func (f *fuse) carry(from, to net.Conn, requests bool) {
	buf := make([]byte, 16<<10)
	for {
		n, err := from.Read(buf)
		if !f.passes(requests && n > 0) {
			return
		}
		if _, failed := to.Write(buf[:n]); err != nil || failed != nil {
			to.Close()
			return
		}
	}
}

func (f *fuse) passes(request bool) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if request {
		if f.requests++; f.limit > 0 && f.requests > f.limit {
			f.fallSilent()
		}
	}
	return !f.silent
}
