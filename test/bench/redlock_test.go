package bench_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-redsync/redsync/v4"
	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// TestRedlock compares locks on five Redis servers. By default, Redsync is subject only to the Redis
// client's own timeouts. With contexts enabled, its requests time out after a twentieth of the TTL.
func TestRedlock(t *testing.T) {
	goredis.SetLogger(quiet{})
	s := newServers(t, 5)
	addrs := s.addrs()
	ours := newPawl(t, addrs)
	quickest := newRedsync(t, addrs, "redsync, contexts, fail fast", true, redsync.WithFailFast(true))
	theirs := newRedsync(t, addrs, "redsync, contexts", true)
	defaults := newRedsync(t, addrs, "redsync", false)
	floor := newTwoScripts(t, addrs)
	r := newReport(t, "Redlock on five servers")

	r.throughput("Lock and unlock, nobody else wants the key", []*peer{quickest, theirs, defaults, ours, floor}, 1, 16)
	r.serverTime(s, ours, theirs, floor)
	var crowds [2][]*peer // separate clients, which the libraries treat like separate processes
	for range 5 {
		crowds[0] = append(crowds[0], newPawl(t, addrs))
		crowds[1] = append(crowds[1], newRedsync(t, addrs, "redsync, contexts", true))
	}
	r.contended(crowds[:]...)
	r.latency("all servers up", ours, theirs, defaults)
	sick := []*peer{ours}
	if *file != "" {
		sick = append(sick, theirs) // slow: half a minute per lock
	}
	s.all[0].Stop()
	r.latency("one server stopped", sick...)
	s.all[0].Continue()
	s.all[0].Kill()
	r.latency("one server dead", sick...)
	s.all[0].Start()
	s.leftovers(r,
		func(a []string) *peer { return newPawl(t, a) },
		func(a []string) *peer { return newRedsync(t, a, "redsync", false) },
		func(a []string) *peer {
			return newRedsync(t, a, "redsync, contexts, fail fast", true, redsync.WithFailFast(true))
		})
}

// servers are the Redis servers of a comparison.
type servers struct{ all []*testserver.Redis }

func newServers(t testing.TB, n int) *servers {
	s := new(servers)
	for range n {
		s.all = append(s.all, testserver.StartRedis(t, testserver.RedisOptions{}))
	}
	return s
}

func (s *servers) addrs() (addrs []string) {
	for _, r := range s.all {
		addrs = append(addrs, r.Addr)
	}
	return addrs
}

// throughput measures each peer's locks per second, for each number of goroutines. Every goroutine has
// its own key.
func (r *report) throughput(title string, peers []*peer, goroutines ...int) {
	table := r.table(title, "goroutines", "library", "a second", "of "+peers[0].name+"'s")
	for _, n := range goroutines {
		rates := make([][]float64, len(peers))
		for round := range *rounds {
			for i := range peers {
				i = (i + round) % len(peers) // rotate the order in each round
				rates[i] = append(rates[i], r.rate(peers[i], "k", n))
			}
		}
		for i, p := range peers {
			var ratios []float64
			for round := range rates[i] {
				ratios = append(ratios, rates[i][round]/rates[0][round])
			}
			table.row(n, p.name, fmt.Sprintf("%.0f", median(rates[i])), fmt.Sprintf("%.2f", median(ratios)))
		}
	}
}

// rate returns how many times per second p locks and unlocks, on keys that begin with prefix.
func (r *report) rate(p *peer, prefix string, goroutines int) float64 {
	var all sync.WaitGroup
	var done atomic.Int64
	warm(r.t, p, r.guard, goroutines)
	began := time.Now()
	end := began.Add(*period)
	for i := range goroutines {
		all.Go(func() {
			for key := fmt.Sprint(prefix, i); time.Now().Before(end); {
				if _, _, err := p.cycle(r.guard, key); err != nil {
					r.t.Error(err)
					return
				}
				done.Add(1)
			}
		})
	}
	all.Wait()
	return float64(done.Load()) / time.Since(began).Seconds()
}

// warm opens the connections.
func warm(t testing.TB, p *peer, g *guard, goroutines int) {
	var all sync.WaitGroup
	for i := range goroutines {
		all.Go(func() {
			if _, _, err := p.cycle(g, fmt.Sprint("k", i)); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
}

// latency measures the acquire and release latency of a single goroutine.
func (r *report) latency(state string, peers ...*peer) {
	table := r.table("What one caller waits for, "+state, "library", "locks", "acquire p50", "p99", "release p50", "p99")
	acquired, released := make([][]time.Duration, len(peers)), make([][]time.Duration, len(peers))
	for _, p := range peers {
		r.sample(p, 1) // the first request to a dead server costs more than later ones
	}
	for round := range *rounds {
		for i := range peers {
			i = (i + round) % len(peers)
			a, b := r.sample(peers[i], 400)
			acquired[i], released[i] = append(acquired[i], a...), append(released[i], b...)
		}
	}
	for i, p := range peers {
		table.row(p.name, len(acquired[i]), quantile(acquired[i], 50), quantile(acquired[i], 99), quantile(released[i], 50), quantile(released[i], 99))
	}
}

// sample locks and unlocks up to n times in sequence, for at most one period, and returns the
// latencies.
func (r *report) sample(p *peer, n int) (acquired, released []time.Duration) {
	for began := time.Now(); len(acquired) < n && time.Since(began) < *period; {
		a, b, err := p.cycle(r.guard, "latency")
		if err != nil {
			r.t.Error(err)
			return
		}
		acquired, released = append(acquired, a), append(released, b)
	}
	return acquired, released
}

// contended makes the clients of each crowd compete for one key. After a release, a client does not
// acquire again until another has held the key. The gap between two holds is therefore the time that a
// waiter needs to notice a release.
func (r *report) contended(crowds ...[]*peer) {
	const hold = 5 * time.Millisecond
	table := r.table(fmt.Sprintf("%d clients that want one key, each for %v", len(crowds[0]), hold), "library", "hand-overs", "from the release to another's acquire, p50", "p99", "longest wait")
	gaps, waits := make([][]time.Duration, len(crowds)), make([]time.Duration, len(crowds))
	for round := range *rounds {
		for i := range crowds {
			i = (i + round) % len(crowds)
			g, w := r.handOver(crowds[i], hold)
			gaps[i], waits[i] = append(gaps[i], g...), max(waits[i], w)
		}
	}
	for i, crowd := range crowds {
		if len(gaps[i]) > 0 { // a short run may have none
			table.row(crowd[0].name, len(gaps[i]), quantile(gaps[i], 50), quantile(gaps[i], 99), waits[i].Round(time.Millisecond))
		}
	}
}

// handOver runs one round with a crowd, and returns the gaps between holds and the longest wait.
func (r *report) handOver(crowd []*peer, hold time.Duration) (gaps []time.Duration, longest time.Duration) {
	var (
		all   sync.WaitGroup
		mu    sync.Mutex
		freed time.Time
		taken = make(chan struct{})
	)
	end := time.Now().Add(*period)
	over := time.After(*period)
	stop := make(chan struct{})
	go func() {
		<-over
		close(stop)
	}()
	for _, p := range crowd {
		all.Go(func() {
			for time.Now().Before(end) {
				waited, err := p.occupy(r.guard, "contended", func() {
					mu.Lock()
					if !freed.IsZero() {
						gaps = append(gaps, time.Since(freed))
					}
					close(taken)
					taken = make(chan struct{})
					mu.Unlock()
					time.Sleep(hold)
					mu.Lock()
					freed = time.Now()
					mu.Unlock()
				})
				if err != nil {
					r.t.Error(err)
					return
				}
				mu.Lock()
				longest = max(longest, waited)
				next := taken
				mu.Unlock()
				select {
				case <-next:
				case <-stop:
				}
			}
		})
	}
	all.Wait()
	return gaps, longest
}

var (
	// commandTime matches a command's total time since the last CONFIG RESETSTAT.
	commandTime = regexp.MustCompile(`cmdstat_(\w+):calls=\d+,usec=(\d+)`)

	// processorTime matches a server's CPU time.
	processorTime = regexp.MustCompile(`used_cpu_(?:sys|user):([0-9.]+)`)
)

// serverTime reports what one lock costs the servers: the time in their commands, and their total CPU
// time, which includes reading requests and sending replies.
func (r *report) serverTime(s *servers, peers ...*peer) {
	table := r.table("Time in the five servers together, for one lock that is held for a tenth of a second", "library", "commands that acquire", "commands that release", "processor, all in all")
	// A script's time includes that of its commands, which Redis also counts separately. To avoid
	// counting them twice, add up only the commands that the library itself sends.
	commands := func(sent ...string) (total time.Duration) {
		for _, server := range s.all {
			for _, m := range commandTime.FindAllStringSubmatch(server.Do("INFO", "commandstats").(string), -1) {
				if usec, _ := strconv.ParseInt(m[2], 10, 64); slices.Contains(sent, m[1]) {
					total += time.Duration(usec) * time.Microsecond
				}
			}
			server.Do("CONFIG", "RESETSTAT")
		}
		return total
	}
	n := time.Duration(*batch)
	for _, p := range peers {
		warm(r.t, p, r.guard, 1)
		time.Sleep(100 * time.Millisecond)
		commands()
		before := s.processors()
		var unlocks []func(context.Context) error
		for i := range *batch {
			unlock, _, err := p.lock(r.t.Context(), fmt.Sprint("cost", i))
			if err != nil {
				r.t.Error(err)
				return
			}
			unlocks = append(unlocks, unlock)
		}
		time.Sleep(100 * time.Millisecond)
		acquire := commands(p.takes...)
		for _, unlock := range unlocks {
			if err := unlock(r.t.Context()); err != nil {
				r.t.Error(err)
			}
		}
		time.Sleep(100 * time.Millisecond)
		release := commands("evalsha", "eval")
		table.row(p.name, (acquire / n).Round(time.Microsecond), (release / n).Round(time.Microsecond), ((s.processors() - before) / n).Round(time.Microsecond))
	}
}

// processors returns the servers' total CPU time.
func (s *servers) processors() (total time.Duration) {
	for _, server := range s.all {
		for _, m := range processorTime.FindAllStringSubmatch(server.Do("INFO", "cpu").(string), -1) {
			seconds, _ := strconv.ParseFloat(m[1], 64)
			total += time.Duration(seconds * float64(time.Second))
		}
	}
	return total
}

// leftovers reports how many locks of each library still have a Redis key one second after the last
// release, when two of the servers respond with a random latency of up to 100 ms.
func (s *servers) leftovers(r *report, makers ...func(addrs []string) *peer) {
	locks := *batch / 5
	table := r.table("Two of the servers answer up to 100 ms late", "library", "locks", "of which left a key, a second after the last release")
	for _, maker := range makers {
		addrs := s.addrs()
		var slow []*testserver.Proxy
		for i := range 2 {
			p := testserver.StartProxy(r.t, addrs[i])
			addrs[i] = p.Addr
			slow = append(slow, p)
		}
		p := maker(addrs)
		for i := range locks {
			if _, _, err := p.cycle(r.guard, fmt.Sprint("left", i)); err != nil {
				r.t.Error(err)
			}
			for _, proxy := range slow { // add latency only after the first lock has opened the connections
				proxy.Delay(testserver.Requests, rand.N(50*time.Millisecond))
				proxy.Delay(testserver.Replies, rand.N(50*time.Millisecond))
			}
		}
		time.Sleep(time.Second)
		left := make(map[any]bool)
		for _, server := range s.all {
			for _, key := range server.Do("KEYS", p.keys).([]any) {
				left[key] = true
				server.Do("DEL", key)
			}
		}
		if p.name == "pawl" && len(left) > 0 {
			r.t.Errorf("%s: got %d locks with a key left, want none", p.name, len(left))
		}
		table.row(p.name, locks, len(left))
	}
}
