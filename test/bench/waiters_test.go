package bench_test

import (
	"context"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	adapter "github.com/pawlock/pawl/redis/goredis"
)

// waiterTTL is short enough that a waiter refreshes its place in the queue every third of the TTL.
const waiterTTL = 10 * time.Second

// growWaiters measures passing a key from holder to holder, for each number of waiters in sizes. Each
// waiter has its own client, so to the server they look like separate processes.
func (r *report) growWaiters(sizes []int) panel {
	table := r.table("A key that goes from one to the next while so many wait", "waiters", "requests", "commands in them", "server", "client", "from a release to the next acquire, p50", "p99")
	places := r.table("What the same waiters take to keep their places, whether or not the key changes hands", "waiters", "requests a second", "commands in each", "of a processor of the server")
	third := *period
	if *plotted != "" {
		third = waiterTTL / 3 // each waiter refreshes its place once in this time
	}
	var costs []tally
	for _, n := range sizes {
		l := r.newLine(n)
		second := l.stand(third)
		cost, gaps := l.move(second)
		l.leave()
		costs = append(costs, cost)
		table.row(short(n), fmt.Sprintf("%.2f", cost.requests), fmt.Sprintf("%.1f", cost.commands), micros(cost.server), micros(cost.client), quantile(gaps, 50), quantile(gaps, 99))
		places.row(short(n), fmt.Sprintf("%.0f", second.requests), fmt.Sprintf("%.1f", second.commands/second.requests), fmt.Sprintf("%.1f %%", 100*second.server.Seconds()))
		if most := 1.1*float64(n)/third.Seconds() + 10; *plotted != "" && second.requests > most {
			r.t.Errorf("%d who wait send %.0f requests a second, want %.0f at most: one each in a third of the TTL, and a few of those who are next", n, second.requests, most)
		}
	}
	r.flat("waiters", costs[1:]) // a single waiter has not always queued again by the next release
	return panel{"waiters for one key", sizes, []series{{"", costs}}}
}

// A line is a group of clients that repeatedly acquire one key.
type line struct {
	r       *report
	s       *servers
	b       *waits
	ctx     context.Context // cancelled to stop the clients
	stop    context.CancelFunc
	clients []*pawl.Client
	lease   *pawl.Lease // the first client's initial lease, which makes the others queue
	running sync.WaitGroup
	taken   atomic.Int64

	mu    sync.Mutex
	freed time.Time       // guarded by mu: the time of the last release
	gaps  []time.Duration // guarded by mu: the times from a release to the next acquire
}

// waits counts the calls of Wait. There is one for each acquisition, and one more after each failed
// attempt.
type waits struct {
	driver.Backend
	n atomic.Int64
}

func (w *waits) Wait(ctx context.Context, c driver.Claim, h *driver.HeldError) error {
	w.n.Add(1)
	return w.Backend.Wait(ctx, c, h)
}

// newLine makes n clients wait for a key that another client holds.
func (r *report) newLine(n int) *line {
	s := newServers(r.t, 1)
	l := &line{r: r, s: s, b: &waits{Backend: adapter.New(clients(r.t, s.addrs(), true)[0])}}
	l.ctx, l.stop = context.WithCancel(r.t.Context())
	for range n + 1 {
		c, err := pawl.New(l.b, &pawl.Options{TTL: waiterTTL})
		if err != nil {
			r.t.Fatal(err)
		}
		l.clients = append(l.clients, c)
	}
	var err error
	if l.lease, err = l.clients[0].Mutex("line").Acquire(l.ctx); err != nil {
		r.t.Fatal(err)
	}
	for _, c := range l.clients[1:] {
		l.running.Go(func() { l.turns(c, nil) })
	}
	// Wait until all are queued, and each has made the second attempt that follows its subscription.
	for end := time.Now().Add(time.Minute); s.all[0].Do("ZCARD", "pawl.line:{lock:line}") != int64(n) || l.b.n.Load() < int64(2*n); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			r.t.Fatalf("%d do not wait after a minute", n)
		}
	}
	return l
}

// turns repeatedly acquires the key with c, and releases it immediately. If lease is not nil, it first
// releases that.
func (l *line) turns(c *pawl.Client, lease *pawl.Lease) {
	for {
		if lease != nil {
			l.mu.Lock()
			l.freed = time.Now()
			l.mu.Unlock()
			if err := lease.Release(context.WithoutCancel(l.ctx)); err != nil {
				l.r.t.Errorf("release: %v", err)
			}
		}
		var err error
		if lease, err = c.Mutex("line").Acquire(l.ctx); err != nil {
			if l.ctx.Err() == nil {
				l.r.t.Errorf("acquire: %v", err)
			}
			return
		}
		l.taken.Add(1)
		l.mu.Lock()
		l.gaps = append(l.gaps, time.Since(l.freed))
		l.mu.Unlock()
	}
}

// stand returns the cost per second while the key does not change hands. All waiters arrived together,
// so all refresh their places a third of the TTL later, in the middle of the measured window.
func (l *line) stand(third time.Duration) tally {
	time.Sleep(third / 2)
	before := l.s.tally()
	time.Sleep(third)
	return l.s.tally().since(before, third.Seconds())
}

// move passes the key from client to client, and returns the cost of one acquisition and the gaps
// between holds. The cost excludes requests that refresh a place in the queue, which depend on the
// waiting time and not on the number of hand-overs. To exclude them, move measures ten intervals,
// keeps those with the fewest refreshes per acquisition, and subtracts the cost of their refreshes.
func (l *line) move(second tally) (cost tally, gaps []time.Duration) {
	l.running.Go(func() { l.turns(l.clients[0], l.lease) })
	time.Sleep(*period / 10) // let the first client start
	l.mu.Lock()
	l.gaps = nil
	l.mu.Unlock()
	var sum tally
	var turns float64
	fewest := math.Inf(1)
	for range 10 {
		before, taken, waits := l.s.tally(), l.taken.Load(), l.b.n.Load()
		time.Sleep(*period / 4)
		part, n := l.s.tally().less(before, 1), float64(l.taken.Load()-taken)
		again := max(0, float64(l.b.n.Load()-waits)-n)
		if n == 0 || again/n > fewest {
			continue
		}
		if again > 0 && second.requests > 0 {
			part = part.less(second, again/second.requests)
		}
		if again/n < fewest {
			fewest, sum, turns = again/n, tally{}, 0
		}
		sum, turns = sum.less(part, -1), turns+n
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return sum.since(tally{}, turns), l.gaps
}

func (l *line) leave() {
	l.stop()
	l.running.Wait()
	for _, c := range l.clients {
		if err := c.Close(); err != nil {
			l.r.t.Error(err)
		}
	}
	l.b.Close()
	l.s.all[0].Kill()
}
