// Package wire is a wire between clients and servers that can be cut, held up and
// made to lose what it carries.
package wire

import (
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// A Wire carries connections. The zero value is a plain one.
type Wire struct {
	running sync.WaitGroup

	mu     sync.Mutex
	closed bool             // guarded by mu
	refuse bool             // guarded by mu
	links  map[*link]bool   // guarded by mu
	held   [2]time.Time     // until when nothing passes, by direction; guarded by mu
	delay  [2]time.Duration // how much later everything arrives, by direction; guarded by mu
	drop   [2]bool          // whether what comes is lost, by direction; guarded by mu
	watch  func(Direction)  // guarded by mu
	struck Struck           // guarded by mu
	healed chan struct{}    // closed by the next Heal, nil if nothing waits; guarded by mu
}

// A link is one connection on a wire.
type link struct {
	client, server net.Conn
	silent         atomic.Bool
	cutAtRequest   atomic.Bool
}

// Struck is how often something was the worse for a wire.
type Struck struct {
	Lost    [2]int // to Drop or Silence, by direction
	Delayed [2]int // by Hold or Delay, by direction
	Cut     int    // connections, by Cut or Reset
	Refused int    // connections, by Refuse
}

// A Direction is what a Wire does something to.
type Direction int

// The two directions.
const (
	Requests Direction = iota
	Replies
)

// Open reports whether a new connection is welcome.
func (w *Wire) Open() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.refuse {
		w.struck.Refused++
	}
	return !w.refuse && !w.closed
}

// Join carries what the two say to each other, until both have hung up.
func (w *Wire) Join(client, server net.Conn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		client.Close()
		server.Close()
		return
	}
	if w.links == nil {
		w.links = make(map[*link]bool)
	}
	l := &link{client: client, server: server}
	w.links[l] = true
	w.running.Go(func() { w.serve(l) })
}

// Close breaks all connections, and waits until nothing is carried any more.
func (w *Wire) Close() {
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()
	w.Heal()
	w.Cut()
	w.running.Wait()
}

// Cut breaks all connections that there are. New ones are welcome.
func (w *Wire) Cut() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for l := range w.links {
		w.struck.Cut++
		l.client.Close()
		l.server.Close()
	}
}

// CutAtNextRequest breaks each present connection when its client next sends something, which is
// lost. That is how a closed idle connection looks to a client that does not watch its sockets.
func (w *Wire) CutAtNextRequest() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for l := range w.links {
		l.cutAtRequest.Store(true)
	}
}

// Reset breaks them as Cut does, with a reset in place of an orderly end where the
// network has that.
func (w *Wire) Reset() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for l := range w.links {
		w.struck.Cut++
		for _, c := range []net.Conn{l.client, l.server} {
			if tcp, ok := c.(*net.TCPConn); ok {
				tcp.SetLinger(0)
			}
			c.Close()
		}
	}
}

// Silence loses all that the present connections carry, for good, as a firewall does that has
// forgotten them. Neither end learns of it, or that the other end hangs up. New connections work.
func (w *Wire) Silence() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for l := range w.links {
		l.silent.Store(true)
	}
}

// Watch calls f for each piece of data that comes, before the wire decides what happens to it.
// So f can start a fault at a chosen request. Connections call f concurrently.
func (w *Wire) Watch(f func(Direction)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.watch = f
}

// Refuse lets no new connection come, until Heal.
func (w *Wire) Refuse() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.refuse = true
}

// Blackhole lets nothing pass, either way, until Heal. Nothing is lost.
func (w *Wire) Blackhole() {
	w.Hold(Requests, time.Hour)
	w.Hold(Replies, time.Hour)
}

// Hold keeps back what comes within d, and delivers it then, also if its sender has
// hung up.
func (w *Wire) Hold(dir Direction, d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.held[dir] = time.Now().Add(d)
}

// Delay makes everything arrive d after it was sent, until Heal. The order stays.
func (w *Wire) Delay(dir Direction, d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.delay[dir] = d
}

// Drop loses all that comes, until Heal.
func (w *Wire) Drop(dir Direction) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.drop[dir] = true
}

// Struck returns what the wire has done to what it carries.
func (w *Wire) Struck() Struck {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.struck
}

// Lost returns how often something was lost to Drop or Silence.
func (w *Wire) Lost(dir Direction) int { return w.Struck().Lost[dir] }

// Heal makes it a plain wire again. Silenced connections stay silent.
func (w *Wire) Heal() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.refuse = false
	w.held, w.delay, w.drop = [2]time.Time{}, [2]time.Duration{}, [2]bool{}
	if w.healed != nil {
		close(w.healed)
		w.healed = nil
	}
}
