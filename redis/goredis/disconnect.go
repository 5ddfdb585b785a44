package goredis

import (
	"context"
	"errors"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/internal/retry"
	"github.com/pawlock/pawl/redis/internal/inflight"
)

// dropClosedFor is dropClosed for the server of key.
func (n *node) dropClosedFor(ctx context.Context, key string, err error) {
	if !retry.Disconnected(err) {
		return
	}
	if n.single != nil {
		n.dropClosed(ctx, n.single, err)
	} else if master, unknown := n.master(ctx, key); unknown == nil {
		n.dropClosed(ctx, master, err)
	}
}

// dropClosed removes the closed connections from the pools of server, if a request has failed with
// err on one. The other idle connections are then probably closed too, and the caller repeats its
// request only once. With TLS and on Windows, go-redis notices that only when it uses them.
func (n *node) dropClosed(ctx context.Context, server single, err error) {
	if !retry.Disconnected(err) {
		return
	}
	const rounds = 3 // pings can miss closed connections while other requests add new ones
	pings, _ := n.pings.LoadOrStore(server.Options().Addr, new(inflight.Call))
	pings.(*inflight.Call).Share(ctx, inflight.PingWait, func() {
		for range rounds {
			if foundClosed := pingIdle(server, time.Second); !foundClosed {
				return
			}
		}
	})
}

// isOpenFailoverClient reports whether n has a Sentinel client that its user has not closed.
// ErrClosed alone does not prove that: during an outage go-redis closes its inner client for a
// sentinel, and a concurrent dial then fails with that client's ErrClosed.
//
// The test is a ping with a cancelled context. A pool checks whether it is closed before it looks
// at the context, so only a closed client returns ErrClosed.
func (n *node) isOpenFailoverClient() bool {
	if n.single == nil || n.single.Options().Addr != "FailoverClient" {
		return false
	}
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	return !errors.Is(n.single.Process(ended, once{goredis.NewCmd(ended, "ping")}), goredis.ErrClosed)
}
