package goredis

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/internal/retry"
	"github.com/pawlock/pawl/redis/internal/overdue"
)

// watch watches a request for key. If it gets no answer, the pool of its server is checked.
func (n *node) watch(ctx context.Context, key string) *overdue.Request {
	if n.single != nil {
		return n.watcher.Watch(ctx, n.check)
	}
	return n.watcher.Watch(ctx, func(ctx context.Context, r *overdue.Request) {
		var reloads sync.WaitGroup
		defer reloads.Wait()
		reloads.Go(func() { n.reloadWhilePending(ctx, r) })
		if master, err := n.cluster.MasterForKey(ctx, key); err == nil {
			n.checkPool(ctx, master, r)
		}
	})
}

// reloadWhilePending reloads the map of the cluster each second, until r or its check ends. The
// master of r may be dead, and a replica may take over meanwhile. A reload at the timeout of r
// comes too late: the retry is already on its way to the dead master, and hangs too.
func (n *node) reloadWhilePending(ctx context.Context, r *overdue.Request) {
	for r.Pending() {
		select {
		case <-ctx.Done():
			return
		case <-time.After(time.Second):
		}
		if r.Pending() {
			n.reload()
		}
	}
}

// watchServer is watch for a request without a key.
func (n *node) watchServer(ctx context.Context, server single) *overdue.Request {
	return n.watcher.Watch(ctx, func(ctx context.Context, r *overdue.Request) { n.checkPool(ctx, server, r) })
}

// checkPool drops the dead connections of server, if a new connection gets an answer and r
// still has none. So a server that is slow or frozen keeps its connections.
func (n *node) checkPool(ctx context.Context, server single, r *overdue.Request) {
	limiter, _ := n.checks.LoadOrStore(server.Options().Addr, new(overdue.Limiter))
	limiter.(*overdue.Limiter).Run(func() {
		began := time.Now()
		if server.Options().Addr == "FailoverClient" {
			end, _ := ctx.Deadline()
			defer time.AfterFunc(end.Sub(began)/4, func() { askSentinel(server) }).Stop()
		}
		if pingAnew(ctx, server) == nil && !r.Answered() {
			pingIdle(server, 2*time.Since(began)+50*time.Millisecond)
		}
	})
}

// askSentinel makes as many new connections at once as server has. For each, go-redis asks a
// sentinel, over a pool that we can't reach otherwise. So it finds the dead connections of that
// pool together.
func askSentinel(server single) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	stats := server.PoolStats()
	n := stats.TotalConns
	if stats.PipelineStats != nil {
		n += stats.PipelineStats.TotalConns
	}
	var pings sync.WaitGroup
	for range n {
		pings.Go(func() { _ = pingAnew(ctx, server) })
	}
	pings.Wait()
}

// pingAnew pings server on a new connection. go-redis makes one for each subscription.
func pingAnew(ctx context.Context, server single) error {
	end, _ := ctx.Deadline()
	conn := server.WithTimeout(max(time.Until(end), time.Millisecond)).Subscribe(ctx)
	defer conn.Close()
	if err := conn.Ping(ctx); err != nil {
		return err
	}
	_, err := conn.Receive(ctx)
	return err
}

// pingIdle pings as many connections at once as are idle. A dead connection keeps its ping
// until the timeout, so the next ping takes another one. Then go-redis closes it. Pipelines
// have a pool of their own.
func pingIdle(server single, timeout time.Duration) (foundClosed bool) {
	var closed atomic.Bool
	client, stats := server.WithTimeout(timeout), server.PoolStats()
	var pings sync.WaitGroup
	ping := func(send func(context.Context, goredis.Cmder)) {
		pings.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), timeout)
			defer cancel()
			cmd := once{goredis.NewCmd(ctx, "ping")}
			if send(ctx, cmd); retry.Disconnected(cmd.Err()) {
				closed.Store(true)
			}
		})
	}
	for range stats.IdleConns {
		ping(func(ctx context.Context, cmd goredis.Cmder) { _ = client.Process(ctx, cmd) })
	}
	if stats.PipelineStats != nil {
		for range stats.PipelineStats.IdleConns {
			ping(func(ctx context.Context, cmd goredis.Cmder) {
				_, _ = client.Pipelined(ctx, func(p goredis.Pipeliner) error { return p.Process(ctx, cmd) })
			})
		}
	}
	pings.Wait()
	return closed.Load()
}
