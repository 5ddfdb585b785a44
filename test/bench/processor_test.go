package bench_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// processor reports the CPU time of one lock and unlock, in this process and in the server. Unlike
// throughput, it is the same on a machine that is busy with other work.
func (r *report) processor(s *servers, title string, peers []*peer, goroutines ...int) {
	table := r.table(title, "goroutines", "library", "client", "server", "both, of "+peers[0].name+"'s")
	for _, n := range goroutines {
		type cost struct{ client, server, ratio []float64 }
		costs := make([]cost, len(peers))
		for round := range *rounds {
			for i := range peers {
				i = (i + round) % len(peers) // rotate the order in each round
				client, server := r.cost(s, peers[i], n)
				costs[i].client, costs[i].server = append(costs[i].client, client), append(costs[i].server, server)
			}
			for i := range peers {
				both := func(c cost) float64 { return c.client[round] + c.server[round] }
				costs[i].ratio = append(costs[i].ratio, both(costs[i])/both(costs[0]))
			}
		}
		for i, p := range peers {
			table.row(n, p.name, fmt.Sprintf("%.0f µs", median(costs[i].client)), fmt.Sprintf("%.0f µs", median(costs[i].server)), fmt.Sprintf("%.2f", median(costs[i].ratio)))
		}
	}
}

// cost returns the CPU time in microseconds that p uses for one lock and unlock.
func (r *report) cost(s *servers, p *peer, goroutines int) (client, server float64) {
	warm(r.t, p, r.guard, goroutines)
	var locks atomic.Int64
	before, served := used(), s.processors()
	end := time.Now().Add(*period)
	var all sync.WaitGroup
	for i := range goroutines {
		all.Go(func() {
			for key := fmt.Sprint("k", i); time.Now().Before(end); locks.Add(1) {
				if _, _, err := p.cycle(r.guard, key); err != nil {
					r.t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
	per := func(d time.Duration) float64 { return float64(d.Microseconds()) / float64(locks.Load()) }
	return per(used() - before), per(s.processors() - served)
}

// used returns the CPU time that this process has used.
func used() time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		panic(err) // can't fail for RUSAGE_SELF
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
