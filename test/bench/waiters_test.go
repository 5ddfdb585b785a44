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

// waiterTTL is short enough that a waiter asks again each third of it.
const waiterTTL = 10 * time.Second

// growWaiters hands a key around while so many others wait for it, each with a client
// of its own: the server can't tell them from as many processes.
func (r *report) growWaiters(sizes []int) panel {
	table := r.table("A key that goes from one to the next while so many wait", "waiters", "requests", "commands in them", "server", "client", "from a release to the next acquire, p50", "p99")
	places := r.table("What the same waiters take to keep their places, whether or not the key changes hands", "waiters", "requests a second", "commands in each", "of a processor of the server")
	third := *period
	if *plotted != "" {
		third = waiterTTL / 3 // in which everybody asks once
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
	r.flat("waiters", costs[1:]) // a single one is not always back when the other lets go
	return panel{"waiters for one key", sizes, []series{{"", costs}}}
}

// A line is clients that want one key again and again.
type line struct {
	r       *report
	s       *servers
	b       *waits
	ctx     context.Context // ends when they stop
	stop    context.CancelFunc
	clients []*pawl.Client
	lease   *pawl.Lease // of the first client, which lets the others wait at first
	running sync.WaitGroup
	taken   atomic.Int64

	mu    sync.Mutex
	freed time.Time       // guarded by mu: when the last holder let go
	gaps  []time.Duration // guarded by mu: until the next one held
}

// waits counts calls of Wait: one for each turn, and one more after each attempt that
// failed.
type waits struct {
	driver.Backend
	n atomic.Int64
}

func (w *waits) Wait(ctx context.Context, c driver.Claim, h *driver.HeldError) error {
	w.n.Add(1)
	return w.Backend.Wait(ctx, c, h)
}

// newLine lets n clients wait for a key that another has.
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
	// Each asks a second time when it listens.
	for end := time.Now().Add(time.Minute); s.all[0].Do("ZCARD", "pawl.line:{lock:line}") != int64(n) || l.b.n.Load() < int64(2*n); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(end) {
			r.t.Fatalf("%d do not wait after a minute", n)
		}
	}
	return l
}

// turns takes the key whenever it is c's turn, and lets it go at once.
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

// stand returns what a second costs in which the key stays where it is. They have all
// come at once, and all ask again a third of the TTL later: in the middle of the window.
func (l *line) stand(third time.Duration) tally {
	time.Sleep(third / 2)
	before := l.s.tally()
	time.Sleep(third)
	return l.s.tally().since(before, third.Seconds())
}

// move lets the key go round. It returns what an acquisition costs, and the times
// between two holders. Requests that keep a place are not meant: they depend on how long
// one waits, and not on how often the key changes hands. So of ten stretches those count
// in which the fewest were sent, without these.
func (l *line) move(second tally) (cost tally, gaps []time.Duration) {
	l.running.Go(func() { l.turns(l.clients[0], l.lease) })
	time.Sleep(*period / 10) // the first had to start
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
