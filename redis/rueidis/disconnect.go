package rueidis

import (
	"context"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawlock/pawl/internal/retry"
	"github.com/pawlock/pawl/redis/internal/inflight"
)

// dropClosed takes the network error of each request, or nil. If its connection was closed, the other
// idle ones are probably closed too, and the caller repeats its request only once. Rueidis picks a
// shared connection at random, except that a command without a key takes the first. So dropClosed
// reopens that one for later requests, and cleans the pools. Requests must not move to a pool,
// because subscriptions and the application's blocking commands can fill it.
//
// A balancer without a server also closes new connections. It gets these pings once per outage.
func (n *node) dropClosed(ctx context.Context, c rueidis.Client, err error) {
	if n.unreachable.Load() {
		if err == nil {
			n.unreachable.Store(false)
		}
		return
	}
	if !retry.Disconnected(err) {
		return
	}
	n.pings.Share(ctx, inflight.PingWait, func() {
		ctx, cancel := context.WithTimeout(context.Background(), inflight.PingWait)
		defer cancel()
		n.firstUntil.Store(new(time.Now().Add(avoidance)))
		first := func() error { return send(ctx, c, c.B().Arbitrary("PING").Build()).NonRedisError() }
		dedicated := func() error { return n.pingPinned(ctx) }
		usesPool := n.pinned.Load() || n.avoidsShared() // the pings leave up to 64 connections there
		if !pingUntilOpen(first) || usesPool && !pingUntilOpen(dedicated) {
			n.unreachable.Store(true)
		}
	})
}

// usesFirst reports whether requests take only the first shared connection.
func (n *node) usesFirst() bool {
	until := n.firstUntil.Load()
	return until != nil && time.Now().Before(*until)
}

// pingPinned pings a connection of the pool that Pin uses.
func (n *node) pingPinned(ctx context.Context) error {
	pinned, err := n.Pin(ctx, "")
	if err != nil {
		return err
	}
	defer pinned.Close()
	c := pinned.(*conn)
	return c.do(ctx, c.own.B().Ping().Build()).NonRedisError()
}

// pingUntilOpen sends growing batches of concurrent pings, because rueidis does not expose its pool
// sizes. It reports whether it reached a batch in which no ping found a closed connection.
func pingUntilOpen(ping func() error) bool {
	for _, n := range []int{1, 4, 16, 32, 64, 64, 64} {
		errs := make(chan error, n)
		for range n {
			go func() { errs <- ping() }()
		}
		open := true
		for range n {
			err := <-errs
			if err != nil && !retry.Disconnected(err) {
				return false
			}
			open = open && err == nil
		}
		if open {
			return true
		}
	}
	return false
}
