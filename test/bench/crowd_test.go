package bench_test

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// A share is one process's result in a contention benchmark.
type share struct {
	Key   string
	Locks []float64 // the number of locks of each goroutine
	Waits []time.Duration
	Holds []section
}

// A section is the time that a goroutine spent in the critical section.
type section struct {
	Goroutine int
	From, To  time.Time
}

// rush makes n goroutines compete for one key for one period.
func rush(t testing.TB, g *guard, p *peer, key string, n int, inside time.Duration) share {
	ctx, cancel := context.WithTimeout(t.Context(), *period)
	defer cancel()
	locks := make([]float64, n)
	waits, holds := make([][]time.Duration, n), make([][]section, n)
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() {
			for ctx.Err() == nil {
				asked := time.Now()
				unlock, token, err := p.lock(ctx, key)
				waits[i] = append(waits[i], time.Since(asked)) // also count a wait that was cut short
				if err != nil {
					return
				}
				if ctx.Err() != nil { // some libraries ignore cancellation
					unlock(context.WithoutCancel(ctx))
					return
				}
				from := time.Now()
				g.enter(p, key, token)
				if inside > 0 {
					time.Sleep(inside)
				}
				g.leave(p, key)
				holds[i] = append(holds[i], section{i, from, time.Now()})
				locks[i]++
				if err := unlock(context.WithoutCancel(ctx)); err != nil {
					t.Errorf("%s: unlock: %v", p.name, err)
				}
			}
		})
	}
	all.Wait()
	return share{key, locks, slices.Concat(waits...), slices.Concat(holds...)}
}

// crowded measures contention on one key, with the given number of processes and of goroutines in
// each. Every hold lasts for the duration inside. If processes is 1, the goroutines run in this
// process.
func (r *report) crowded(server *testserver.Redis, processes, goroutines int, inside time.Duration, peers ...*peer) {
	title := fmt.Sprintf("%d × %d: processes, and goroutines of each, that want one key", processes, goroutines)
	if inside > 0 {
		title += fmt.Sprint(" for ", inside)
	}
	table := r.table(title, "library", "locks a second", "hand-overs a second", "of "+peers[0].name+"'s", "in use", "wait p50", "p99", "Jain", "commands a lock")
	runs := make([][]turnout, len(peers))
	for round := range *rounds {
		for i := range peers {
			i = (i + round) % len(peers)
			p, key := peers[i], fmt.Sprintf("%s, round %d", title, round)
			before := commands(server)
			var shares []share
			if processes == 1 {
				shares = []share{rush(r.t, r.guard, p, key, goroutines, inside)}
			} else {
				shares = r.processes(p.name, []string{server.Addr}, slices.Repeat([]string{key}, processes), goroutines, inside, func() { before = commands(server) })
			}
			runs[i] = append(runs[i], r.count(p, shares, commands(server)-before))
		}
	}
	for i, p := range peers {
		middle := func(f func(turnout) float64) float64 {
			var x []float64
			for _, run := range runs[i] {
				x = append(x, f(run))
			}
			return median(x)
		}
		var ratios []float64
		var waits []time.Duration
		for round, run := range runs[i] {
			ratios = append(ratios, run.handOvers/runs[0][round].handOvers)
			waits = append(waits, run.waits...)
		}
		use, work := "", fmt.Sprintf("%.2f", middle(func(t turnout) float64 { return t.commands }))
		if inside > 0 {
			use = fmt.Sprintf("%.0f %%", 100*middle(func(t turnout) float64 { return t.used }))
		}
		table.row(p.name, fmt.Sprintf("%.0f", middle(func(t turnout) float64 { return t.rate })),
			fmt.Sprintf("%.0f", middle(func(t turnout) float64 { return t.handOvers })), fmt.Sprintf("%.2f", median(ratios)),
			use, quantile(waits, 50), quantile(waits, 99),
			fmt.Sprintf("%.3f", middle(func(t turnout) float64 { return t.jain })), work)
	}
}

// A turnout is the result of one contention run.
type turnout struct {
	rate      float64 // locks per second
	handOvers float64 // locks per second whose previous holder was another goroutine
	used      float64 // the fraction of the time that somebody was in the critical section
	jain      float64 // Jain's fairness index of the goroutines: 1 if all got equally many locks
	commands  float64 // server commands per lock
	waits     []time.Duration
}

// count combines the shares into a turnout. It fails the test if two goroutines, in any processes,
// held the same key at the same time.
func (r *report) count(p *peer, shares []share, commands float64) (t turnout) {
	type entry struct {
		key     string
		process int
		section
	}
	var goroutines []float64
	var holds []entry
	for i, s := range shares {
		goroutines = append(goroutines, s.Locks...)
		t.waits = append(t.waits, s.Waits...)
		for _, h := range s.Holds {
			holds = append(holds, entry{s.Key, i, h})
		}
	}
	slices.SortFunc(holds, func(a, b entry) int { return cmp.Or(cmp.Compare(a.key, b.key), a.From.Compare(b.From)) })
	for i, h := range holds {
		t.used += h.To.Sub(h.From).Seconds() / period.Seconds()
		if i == 0 || holds[i-1].key != h.key {
			continue
		}
		last := holds[i-1]
		if h.From.Before(last.To) {
			r.t.Errorf("%s: two are inside, for %v", p.name, last.To.Sub(h.From))
		}
		if h.process != last.process || h.Goroutine != last.Goroutine {
			t.handOvers += 1 / period.Seconds()
		}
	}
	total := sum(goroutines)
	t.rate, t.commands, t.jain = total/period.Seconds(), commands/total, jain(goroutines)
	return t
}

// A tattler is a testing.TB that counts failures instead of failing the test.
type tattler struct {
	testing.TB
	failures int
}

func (t *tattler) Errorf(string, ...any) { t.failures++ }

func TestOnlySectionsOfOneKeyExcludeEachOther(t *testing.T) {
	now := time.Now()
	holds := []section{{0, now, now.Add(time.Second)}}
	for other, want := range map[string]int{"a": 1, "b": 0} {
		got := &tattler{TB: t}
		(&report{t: got}).count(&peer{}, []share{{Key: "a", Holds: holds}, {Key: other, Holds: holds}}, 0)
		if got.failures != want {
			t.Errorf("the keys a and %s at once: got %d failures, want %d", other, got.failures, want)
		}
	}
}

// jain is Jain's index of fairness.
func jain(x []float64) float64 {
	var squares float64
	for _, v := range x {
		squares += v * v
	}
	return sum(x) * sum(x) / (float64(len(x)) * squares)
}

func sum(x []float64) (s float64) {
	for _, v := range x {
		s += v
	}
	return s
}

var commandCalls = regexp.MustCompile(`cmdstat_(\w+):calls=(\d+)`)

// commands returns how many commands the server has executed, including those inside scripts. It
// ignores HELLO, INFO and PING.
func commands(server *testserver.Redis) (n float64) {
	for _, m := range commandCalls.FindAllStringSubmatch(server.Do("INFO", "commandstats").(string), -1) {
		if calls, _ := strconv.ParseFloat(m[2], 64); !slices.Contains([]string{"hello", "info", "ping"}, m[1]) {
			n += calls
		}
	}
	return n
}
