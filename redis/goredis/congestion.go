package goredis

import (
	"cmp"
	"sync"
	"time"

	goredis "github.com/redis/go-redis/v9"
)

// A congestion tells a gatherer when to hold back its requests to server. Without it, a slow server
// keeps getting new connections, and their handshakes keep it from recovering. A small pool is no
// substitute, because a busy, distant client would overload it. A fixed limit on connections would be
// simpler too, but dead ones would take all of them.
type congestion struct {
	server single

	mu        sync.Mutex
	fastUntil time.Time // guarded by mu
	slowUntil time.Time // guarded by mu
}

const (
	fastBatch = 50 * time.Millisecond
	slowBatch = 500 * time.Millisecond
	fastFor   = 10 * time.Second // how long a fast batch counts; a slow one counts for as long as it took
)

// congested reports whether a batch, or a single request, should wait for an open connection.
// Batches may have their own pool, and use the main pool if that is full.
func (c *congestion) congested(batch bool) bool {
	stats, o := c.server.PoolStats(), c.server.Options()
	if !batch {
		return c.busy(stats)
	}
	own, ownSize := stats.PipelineStats, cmp.Or(o.PipelinePoolSize, goredis.DefaultPipelinePoolSize)
	if own != nil && int(own.TotalConns-own.IdleConns) < ownSize {
		return c.busy((*goredis.PoolStats)(own))
	}
	if int(stats.TotalConns) >= o.PoolSize && c.fast() {
		// A fast server fills the pools only if some requests hang, as behind a proxy with a frozen
		// shard. In a larger batch, each of those would block more requests for the other shards.
		return false
	}
	return c.busy(stats)
}

// busy reports whether pool has no idle connection, and should not be asked for a new one: either
// another caller already waits for one, or the server is slow, and a handshake would make it slower.
func (c *congestion) busy(pool *goredis.PoolStats) bool {
	if pool.IdleConns > 0 {
		return false
	}
	return pool.PendingRequests > 0 || c.slow()
}

// answered notes that the server has just responded to a batch.
func (c *congestion) answered(began time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	c.slowUntil = time.Time{}
	switch took := now.Sub(began); {
	case took < fastBatch:
		c.fastUntil = now.Add(fastFor)
	case took > slowBatch && now.After(c.fastUntil):
		c.slowUntil = now.Add(took)
	}
}

func (c *congestion) fast() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Now().Before(c.fastUntil)
}

func (c *congestion) slow() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Now().Before(c.slowUntil)
}

// exhausted reports whether a caller waits for a connection to server, and no pool has an idle one.
func exhausted(server single) bool {
	stats := server.PoolStats()
	idle, pending := stats.IdleConns, stats.PendingRequests
	if batches := stats.PipelineStats; batches != nil {
		idle, pending = idle+batches.IdleConns, pending+batches.PendingRequests
	}
	return idle == 0 && pending > 0
}
