// Package wire injects network faults between clients and servers. It can break connections, delay
// data and lose it.
package wire

import (
	"net"
	"sync"
	"sync/atomic"
	"time"
)

// A Wire forwards the data of connections, and injects faults into them. The zero value injects none.
type Wire struct {
	running sync.WaitGroup

	mu     sync.Mutex
	closed bool             // guarded by mu
	refuse bool             // guarded by mu
	links  map[*link]bool   // guarded by mu
	held   [2]time.Time     // all data is held back until this time, by direction; guarded by mu
	delay  [2]time.Duration // the latency added to all data, by direction; guarded by mu
	drop   [2]bool          // whether all data is discarded, by direction; guarded by mu
	watch  func(Direction)  // guarded by mu
	struck Struck           // guarded by mu
	healed chan struct{}    // closed by the next Heal; nil if no data has been delayed since the last Heal; guarded by mu
}

// A link is one connection on a wire.
type link struct {
	client, server net.Conn
	silent         atomic.Bool
	cutAtRequest   atomic.Bool
}

// Struck counts the faults that a wire has injected.
type Struck struct {
	Lost    [2]int // chunks lost to Drop or Silence, by direction
	Delayed [2]int // chunks delayed by Hold or Delay, by direction
	Cut     int    // connections broken by Cut or Reset
	Refused int    // connections rejected because of Refuse
}

// A Direction selects the data that a fault affects: from client to server, or back.
type Direction int

// The two directions.
const (
	Requests Direction = iota
	Replies
)

// Open reports whether the wire accepts a new connection.
func (w *Wire) Open() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.refuse {
		w.struck.Refused++
	}
	return !w.refuse && !w.closed
}

// Join forwards data between client and server in the background, until both have closed their ends.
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

// Close breaks all connections, and waits until forwarding has stopped.
func (w *Wire) Close() {
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()
	w.Heal()
	w.Cut()
	w.running.Wait()
}

// Cut closes all existing connections. New ones are still accepted.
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

// Reset is like Cut, but TCP connections end with a reset instead of an orderly close.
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

// Silence permanently discards all data on the existing connections, like a firewall that has dropped
// their state. Neither end gets an error, or sees the other end close. New connections work.
func (w *Wire) Silence() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for l := range w.links {
		l.silent.Store(true)
	}
}

// Watch makes the wire call f for each chunk of data, before it decides what happens to that chunk. f
// can therefore start a fault at a chosen request. Different connections call f concurrently.
func (w *Wire) Watch(f func(Direction)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.watch = f
}

// Refuse rejects new connections until Heal is called.
func (w *Wire) Refuse() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.refuse = true
}

// Blackhole holds back all data in both directions until Heal is called. No data is lost.
func (w *Wire) Blackhole() {
	w.Hold(Requests, time.Hour)
	w.Hold(Replies, time.Hour)
}

// Hold holds back the data that arrives in the direction dir within the duration d from now. It then
// delivers that data, even if the sender has closed the connection.
func (w *Wire) Hold(dir Direction, d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.held[dir] = time.Now().Add(d)
}

// Delay adds a latency of d to all data until Heal is called. The data stays in order.
func (w *Wire) Delay(dir Direction, d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.delay[dir] = d
}

// Drop discards all data in the direction dir until Heal is called.
func (w *Wire) Drop(dir Direction) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.drop[dir] = true
}

// Struck returns the counts of the faults that the wire has injected.
func (w *Wire) Struck() Struck {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.struck
}

// Lost returns the number of chunks that were lost to Drop or Silence in the direction dir.
func (w *Wire) Lost(dir Direction) int { return w.Struck().Lost[dir] }

// Heal ends all faults, except that silenced connections stay silent.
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
