package rueidis

import (
	"context"
	"runtime"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawlock/pawl/redis/internal/overdue"
)

// avoidance is how long requests avoid the shared connections after one of them was dead.
// Nobody can close those but rueidis. By default it finds a dead one within eleven seconds.
const avoidance = time.Minute

// watch watches a request of c. If it gets no answer though another connection does, later
// requests go through the pool of rueidis, and not over its shared connections.
func (n *node) watch(ctx context.Context, c rueidis.Client) *overdue.Request {
	return n.watcher.Watch(ctx, func(ctx context.Context, r *overdue.Request) {
		n.checks.Run(func() {
			began := time.Now()
			if !pingDedicated(ctx, c) || r.Answered() {
				return
			}
			if !r.Disconnected() { // see dropClosed
				n.avoidUntil.Store(new(time.Now().Add(avoidance)))
			}
			pingPooled(ctx, c, time.Since(began)+time.Millisecond)
		})
	})
}

// avoidsShared reports whether requests go through the pool.
func (n *node) avoidsShared() bool {
	until := n.avoidUntil.Load()
	return until != nil && time.Now().Before(*until)
}

// pingDedicated pings one connection of the pool after the other, and reports whether one has
// answered.
//
// It does not wait for the answers. So it takes all idle connections in a moment, and then
// Dedicate makes a new one, which takes a round trip. A frozen server holds up the loop there,
// and gets no flood of connections. The loop ends with the first ping that ends.
func pingDedicated(ctx context.Context, c rueidis.Client) bool {
	ended := make(chan bool, maxPool)
	sent := 0
	for ; sent < maxPool && len(ended) == 0 && ctx.Err() == nil; sent++ {
		own, giveBack := c.Dedicate()
		go func() {
			answered := ping(ctx, own, own.B().Ping().Build())
			if !answered {
				own.Close()
			}
			giveBack()
			ended <- answered
		}()
		runtime.Gosched() // if Dedicate fails at once, so does the ping
	}
	for range sent {
		if <-ended {
			return true
		}
	}
	// The pool may have been full of dead connections, and now has room.
	own, giveBack := c.Dedicate()
	defer giveBack()
	return ping(ctx, own, own.B().Ping().Build())
}

// pingPooled pings ever more connections at once, until one answers. With DisableAutoPipelining
// the requests use a second pool, which Dedicate does not reach. A dead connection keeps its ping
// until the timeout, so the next ping takes another one.
func pingPooled(ctx context.Context, c rueidis.Client, pause time.Duration) {
	answered := make(chan struct{}, 2*maxPool)
	for n := 1; n <= maxPool; n *= 2 {
		for range n {
			go func() {
				if ping(ctx, c, c.B().Arbitrary("PING").Blocking()) {
					answered <- struct{}{}
				}
			}()
		}
		select {
		case <-answered:
			return
		case <-ctx.Done():
			return
		case <-time.After(pause):
		}
		if !pingDedicated(ctx, c) || len(answered) > 0 { // a server that has frozen meanwhile must get no flood
			return
		}
	}
}

// maxPool is more connections than a pool has.
const maxPool = 1 << 14

// ping reports whether the server answers cmd within half of the time that ctx has left.
func ping(ctx context.Context, c rueidis.CoreClient, cmd rueidis.Completed) bool {
	end, _ := ctx.Deadline()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Until(end)/2)
	defer cancel()
	return c.Do(ctx, cmd).NonRedisError() == nil
}
