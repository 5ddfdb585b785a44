// Package gather has the requests of many goroutines share round trips.
package gather

import (
	"context"
	"runtime"
	"sync"
	"time"
)

// A Gatherer sends the requests of many goroutines together, in batches. The first few
// requests go out at once, which is fastest for a caller that is alone. Later ones wait
// for the next batch, because a system call costs the server and the client more than a
// script.
//
// Requests also go alone while batches are in flight, so that a hanging batch or a backlog
// does not delay a renewal.
//
// Its methods are safe for concurrent use. The fields must not change.
type Gatherer[R any] struct {
	// One makes a request by itself, and returns at the end of ctx.
	One func(ctx context.Context, r R)

	// Many makes requests together. It returns when all have their answers or errors,
	// or at the end of ctx.
	Many func(ctx context.Context, rs []R)

	yielder yielder

	mu      sync.Mutex
	alone   int           // guarded by mu: requests under way by themselves
	sending int           // guarded by mu: places of goroutines that send batches
	waiting []*request[R] // guarded by mu: for the next batch
}

// Measured with 64 goroutines on two processors: fewer batches let the server wait for the
// client and the client for the server, and more are small.
const (
	maxAlone   = 4   // requests under way by themselves
	maxSenders = 3   // batches under way, but for those that take long
	maxBatch   = 500 // requests in one: the last of them waits for all
)

// patience is how long a sender may take for a batch before another sender starts. The
// connection of the first one may be dead, and then it waits until the last request times
// out.
const patience = 50 * time.Millisecond

// A request waits for a batch, or for the answers to one.
type request[R any] struct {
	ctx  context.Context
	r    R             // must not be used by a caller that has left
	left error         // once done is closed: why it was not sent
	done chan struct{} // closed when r is answered
}

// Do makes r. An error says why ctx has ended: then r stays with the gatherer, and may or
// may not be made.
func (g *Gatherer[R]) Do(ctx context.Context, r R) error {
	g.mu.Lock()
	if g.alone < maxAlone {
		g.alone++
		g.mu.Unlock()
		defer g.back()
		g.One(ctx, r)
		return nil
	}
	q := &request[R]{ctx: ctx, r: r, done: make(chan struct{})}
	g.waiting = append(g.waiting, q)
	if g.sending < maxSenders {
		g.sending++
		go g.send()
	}
	g.mu.Unlock()
	select {
	case <-q.done:
		return q.left
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Waiting returns how many requests wait for the next batch.
func (g *Gatherer[R]) Waiting() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.waiting)
}

func (g *Gatherer[R]) back() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.alone--
}

// send sends batches until nobody waits.
func (g *Gatherer[R]) send() {
	for batch := g.next(); len(batch) > 0; batch = g.next() {
		relief := time.AfterFunc(patience, g.send)
		g.exchange(batch)
		for _, q := range batch {
			close(q.done)
		}
		if !relief.Stop() {
			return // another has the place
		}
	}
}

// next takes the next batch. If there is none the sender is to end.
func (g *Gatherer[R]) next() []*request[R] {
	g.yielder.yield(runtime.Gosched)
	g.mu.Lock()
	defer g.mu.Unlock()
	n := min(len(g.waiting), maxBatch)
	batch := g.waiting[:n:n]
	if g.waiting = g.waiting[n:]; n == 0 {
		g.sending--
	}
	return batch
}

// exchange makes what is still wanted of batch, and waits for the answers for as long as
// anybody does.
func (g *Gatherer[R]) exchange(batch []*request[R]) {
	var last time.Time
	wanted := make([]R, 0, len(batch))
	for _, q := range batch {
		if q.ctx.Err() != nil {
			q.left = context.Cause(q.ctx) // the caller may not have noticed yet
			continue
		}
		end, ok := q.ctx.Deadline()
		if !ok {
			end = time.Now().Add(time.Hour) // client libraries have timeouts of their own
		}
		if end.After(last) {
			last = end
		}
		wanted = append(wanted, q.r)
	}
	if len(wanted) == 0 {
		return
	}
	ctx, cancel := context.WithDeadline(context.WithoutCancel(batch[0].ctx), last)
	defer cancel()
	g.Many(ctx, wanted)
}
