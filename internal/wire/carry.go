package wire

import (
	"bytes"
	"net"
	"sync"
	"time"
)

// maxUnderway is how many pieces of data a connection keeps back in one direction. A sender
// with more must wait, as it would for a full socket.
const maxUnderway = 1024

func (w *Wire) serve(l *link) {
	var both sync.WaitGroup
	both.Go(func() { w.carry(l, Requests, l.client, l.server) })
	both.Go(func() { w.carry(l, Replies, l.server, l.client) })
	both.Wait()
	l.client.Close()
	l.server.Close()
	w.mu.Lock()
	delete(w.links, l)
	w.mu.Unlock()
}

// carry copies from one end to the other. When the sender hangs up, the receiver
// gets what was sent before, and then learns of it.
//
// It goes on reading while earlier data is kept back, so that delays don't add up.
func (w *Wire) carry(l *link, dir Direction, from, to net.Conn) {
	deliver := func(data []byte) {
		if l.silent.Load() {
			return
		}
		if _, err := to.Write(data); err != nil {
			from.Close()
		}
	}
	underway := make(chan struct{}, maxUnderway)
	delivered := make(chan struct{}) // closed when all that was read so far has gone on
	close(delivered)
	buf := make([]byte, 64<<10)
	for err := error(nil); err == nil; {
		var n int
		if n, err = from.Read(buf); n == 0 {
			continue
		}
		wait, lost := w.admit(l, dir)
		switch {
		case lost:
		case wait == nil && len(underway) == 0:
			deliver(buf[:n])
		default:
			data, before, done := bytes.Clone(buf[:n]), delivered, make(chan struct{})
			delivered = done
			underway <- struct{}{}
			go func() {
				if wait != nil {
					wait()
				}
				<-before
				deliver(data)
				<-underway
				close(done)
			}()
		}
	}
	<-delivered
	if l.silent.Load() {
		return
	}
	if half, ok := to.(interface{ CloseWrite() error }); ok {
		half.CloseWrite()
	} else {
		to.Close()
	}
}

// admit decides what happens to data that came just now. If the data must be kept back, wait
// returns when it may go on.
func (w *Wire) admit(l *link, dir Direction) (wait func(), lost bool) {
	w.mu.Lock()
	watch := w.watch
	w.mu.Unlock()
	if watch != nil {
		watch(dir)
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	if dir == Requests && l.cutAtRequest.Load() {
		w.struck.Cut++
		l.client.Close()
		l.server.Close()
		return nil, true
	}
	if w.drop[dir] || l.silent.Load() {
		w.struck.Lost[dir]++
		return nil, true
	}
	d := max(w.delay[dir], time.Until(w.held[dir]))
	if d <= 0 || w.closed {
		return nil, false
	}
	w.struck.Delayed[dir]++
	if w.healed == nil {
		w.healed = make(chan struct{})
	}
	healed, timer := w.healed, time.NewTimer(d)
	return func() {
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-healed:
		}
	}, false
}
