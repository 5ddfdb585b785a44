package rueidis

import (
	"context"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawlock/pawl/internal/retry"
)

// dropClosed takes the network error of each request, or nil. If its connection was closed, the other
// idle ones are probably closed too, and the caller repeats its request only once. Rueidis picks a
// shared connection at random, so dropClosed cleans the pools, and sends later requests through them.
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
	n.pings.Share(ctx, time.Second, func() {
		ctx, cancel := context.WithTimeout(context.Background(), 4*time.Second)
		defer cancel()
		pooled := func() error { return send(ctx, c, c.B().Arbitrary("PING").Blocking()).NonRedisError() }
		dedicated := func() error { return n.pingPinned(ctx) }
		if pingUntilOpen(pooled) && pingUntilOpen(dedicated) {
			n.avoidUntil.Store(new(time.Now().Add(avoidance)))
		} else {
			n.unreachable.Store(true)
		}
	})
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

// pingUntilOpen sends ever more pings at once, until none of them finds a closed connection. It
// reports whether that has happened. Rueidis does not tell the size of its pools.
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
