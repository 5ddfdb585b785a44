package bench_test

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	adapter "github.com/pawlock/pawl/redis/goredis"
)

var plotted = flag.String("plot", "", "the file that TestGrowth draws, up to 10 000 waiters, a million keys and 64 processes; if empty it stops at a hundred, a thousand and four")

// TestGrowth measures how the cost of an acquisition scales with the number of waiters, keys and
// processes. The counts of requests and commands must not grow. Unlike timings, they don't depend on
// the machine's load.
func TestGrowth(t *testing.T) {
	goredis.SetLogger(quiet{})
	waiters, keys, processes := []int{1, 10, 100}, []int{1, 100, 1000}, []int{1, 4, 8}
	if *plotted != "" {
		waiters = append(waiters, 1000, 10_000)
		keys = []int{1, 10, 100, 1000, 10_000, 100_000, 1_000_000}
		processes = []int{1, 4, 8, 16, 32, 64}
	}
	r := newReport(t, "Growth")
	panels := []panel{r.growWaiters(waiters), r.growKeys(keys), r.growProcesses(processes)}
	if *plotted == "" || t.Failed() {
		return
	}
	if err := os.WriteFile(*plotted, draw(panels), 0o666); err != nil {
		t.Error(err)
	}
}

// A tally is the cumulative work of a server and of this process.
type tally struct {
	requests, commands float64 // scripts that clients sent, and commands that those scripts called
	server, client     time.Duration
}

// onlyRequested lists the commands that the scripts of an acquisition never call. Commands with a
// subcommand are not listed, because they are never counted.
var onlyRequested = []string{"evalsha", "eval", "hello", "ping", "info", "subscribe", "zcard", "dbsize"}

func (s *servers) tally() tally {
	c := tally{server: s.processors(), client: used()}
	for _, m := range commandCalls.FindAllStringSubmatch(s.all[0].Do("INFO", "commandstats").(string), -1) {
		switch calls, _ := strconv.ParseFloat(m[2], 64); {
		case m[1] == "evalsha" || m[1] == "eval":
			c.requests += calls
		case !slices.Contains(onlyRequested, m[1]):
			c.commands += calls
		}
	}
	return c
}

// since returns the average cost of the n acquisitions since before.
func (c tally) since(before tally, n float64) tally {
	d := c.less(before, 1)
	return tally{d.requests / n, d.commands / n, time.Duration(float64(d.server) / n), time.Duration(float64(d.client) / n)}
}

// less returns c - times*d.
func (c tally) less(d tally, times float64) tally {
	return tally{
		c.requests - times*d.requests, c.commands - times*d.commands,
		c.server - time.Duration(times*float64(d.server)), c.client - time.Duration(times*float64(d.client)),
	}
}

// flat fails the test if the requests or commands per acquisition grow by more than 10% from the first
// to the last of costs.
func (r *report) flat(what string, costs []tally) {
	r.t.Helper()
	few, many := costs[0], costs[len(costs)-1]
	if *plotted != "" && (many.requests > 1.1*few.requests || many.commands > 1.1*few.commands) { // a short run is too imprecise
		r.t.Errorf("%s: an acquisition takes %.2f requests and %.1f commands at first, and %.2f and %.1f in the end: it must not grow",
			what, few.requests, few.commands, many.requests, many.commands)
	}
}

// growKeys measures locking and unlocking a few keys while other keys are held. sizes are the numbers
// of held keys.
func (r *report) growKeys(sizes []int) panel {
	table := r.table("Lock and unlock while so many other keys are held", "keys", "requests", "commands in them", "server", "client", "memory of the server")
	s := newServers(r.t, 1)
	p := newPawlOnOne(r.t, s.addrs())
	var costs []tally
	held := 0
	for _, n := range sizes {
		r.hold(s.all[0], held, n)
		held = n
		if got := s.all[0].Do("DBSIZE").(int64); got < int64(2*n) { // each lock has a lock key and a fence key
			r.t.Fatalf("the server has %d keys while %d locks are held", got, n)
		}
		warm(r.t, p, r.guard, 100)
		locks := 0
		before := s.tally()
		for end := time.Now().Add(*period); time.Now().Before(end); locks++ {
			if _, _, err := p.cycle(r.guard, fmt.Sprint("k", locks%100)); err != nil {
				r.t.Fatal(err)
			}
		}
		c := s.tally().since(before, float64(locks))
		costs = append(costs, c)
		table.row(short(n), fmt.Sprintf("%.2f", c.requests), fmt.Sprintf("%.1f", c.commands), micros(c.server), micros(c.client), memory(s.all[0]))
	}
	r.flat("keys", costs)
	return panel{"keys that others hold", sizes, []series{{"", costs}}}
}

// hold acquires the keys numbered from from up to to, for an hour. It calls the backend directly,
// because leases make no difference to the server.
func (r *report) hold(server *testserver.Redis, from, to int) {
	b := adapter.New(clients(r.t, []string{server.Addr}, true)[0])
	defer b.Close()
	ids := driver.NewIdentity("holder")
	const goroutines = 200
	var all sync.WaitGroup
	for i := range goroutines {
		all.Go(func() {
			for k := from + i; k < to; k += goroutines {
				c := driver.Claim{Key: fmt.Sprint("held", k), ID: ids.Next(), Weight: 1, Capacity: 1, TTL: time.Hour}
				if _, err := b.Acquire(r.t.Context(), c); err != nil {
					r.t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
}

// growProcesses measures each number of processes in sizes twice: competing for one key, and with one
// key each.
func (r *report) growProcesses(sizes []int) panel {
	table := r.table("So many processes, each with one goroutine", "processes", "want", "locks a second", "Jain", "requests", "commands in them", "server")
	s := newServers(r.t, 1)
	p := newPawlOnOne(r.t, s.addrs())
	var shared, apart []tally
	for _, n := range sizes {
		one, own := slices.Repeat([]string{fmt.Sprint("one of ", n)}, n), make([]string, n)
		for i := range own {
			own[i] = fmt.Sprint("own", i)
		}
		measure := func(want string, keys []string) tally {
			// Measure only the middle of the period, to exclude start-up and shutdown.
			var before, after tally
			var from, to time.Time
			shares := r.processes(p.name, s.addrs(), keys, 1, 0, func() {
				time.Sleep(*period / 4)
				from, before = time.Now(), s.tally()
				time.Sleep(*period / 2)
				to, after = time.Now(), s.tally()
			})
			locks := 0.0
			for _, s := range shares {
				for _, h := range s.Holds {
					if h.From.After(from) && h.From.Before(to) {
						locks++
					}
				}
			}
			t, c := r.count(p, shares, 0), after.since(before, locks)
			table.row(n, want, fmt.Sprintf("%.0f", t.rate), fmt.Sprintf("%.3f", t.jain), fmt.Sprintf("%.2f", c.requests), fmt.Sprintf("%.1f", c.commands), micros(c.server))
			return c
		}
		shared = append(shared, measure("one key", one))
		apart = append(apart, measure("a key each", own))
	}
	shared = shared[1:] // a single process never waits
	r.flat("processes that want one key", shared)
	r.flat("processes with a key each", apart)
	return panel{"processes", sizes, []series{{"one key", shared}, {"a key each", apart}}}
}

var usedMemory = regexp.MustCompile(`used_memory:(\d+)`)

func memory(server *testserver.Redis) string {
	m := usedMemory.FindStringSubmatch(server.Do("INFO", "memory").(string))
	n, _ := strconv.ParseFloat(m[1], 64)
	return fmt.Sprintf("%.1f MB", n/1e6)
}

func micros(d time.Duration) string { return fmt.Sprintf("%d µs", d.Microseconds()) }
