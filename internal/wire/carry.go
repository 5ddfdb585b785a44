package wire

import (
	"bytes"
	"net"
	"sync"
	"time"
)

// maxUnderway is the maximum number of chunks that a connection delays in one direction. A sender with
// more must wait, as it would for a full socket buffer.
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

// carry copies data from one end of a connection to the other. When the sender closes its end, the
// receiver first gets all earlier data, and then sees the close.
//
// carry keeps reading while earlier data is delayed, so that the delays don't add up.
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
	delivered := make(chan struct{}) // closed when everything read so far has been delivered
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

// admit decides whether a chunk that has just arrived is delivered, delayed or lost. If it is delayed,
// wait blocks until it may be delivered.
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
