package random

import (
	"context"
	"flag"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/dice"
	"github.com/pawlock/pawl/internal/testkit/synctest"
)

var seeds = flag.Int("seeds", usualSeeds, "how many seeds TestRandom plays on each store; memory, which is fastest, gets four times as many")

var keys = []string{"a", "b"}

const (
	usualSeeds = 5
	length     = 3 * time.Hour
	longPeriod = 22 * time.Hour
)

// A run is the simulation of one seed on one store.
type run struct {
	judge
	open      func() driver.Backend
	processes [3]atomic.Pointer[process]
	servers   [2]atomic.Pointer[server]
}

func TestRandom(t *testing.T) {
	for name, store := range stores {
		t.Run(name, func(t *testing.T) {
			if testing.Short() && name != "memory" {
				t.Skip("make test-all runs it: it takes long")
			}
			t.Parallel()
			counts, played, seeds := map[string]int{}, 0, *seeds
			if name == "memory" {
				seeds *= 4
			}
			for seed := range seeds {
				t.Run(strconv.Itoa(seed), func(t *testing.T) {
					played++
					synctest.Test(t, func(t *testing.T) {
						s := newSource(uint64(seed))
						n := &network{newSource(s.next()), time.Now()}
						r := &run{open: store(t, n), judge: judge{t: t, network: n, forced: map[string]bool{}, retry: map[string]bool{}, counts: counts}}
						r.play(s)
					})
				})
			}
			t.Log(counts)
			wanted := []string{"Do", "TryAcquire", "Once", "Election", "Multi", "Reentrant", "Resume", "HTTP", "Close", "force", "loss", "a Once hears of a force"}
			if name != "quorum" {
				wanted = append(wanted, "Downgrade", "an old handle")
			}
			for _, event := range wanted {
				if counts[event] == 0 && played >= usualSeeds {
					t.Errorf("no run had the event %q", event)
				}
			}
		})
	}
}

func (r *run) play(s *source) {
	for i := range r.processes {
		r.processes[i].Store(r.newProcess(s))
	}
	for i := range r.servers {
		r.servers[i].Store(r.newServer())
	}
	var all sync.WaitGroup
	for _, move := range []func(caller, context.Context){
		caller.lockInGo, caller.lockInGo, caller.lockInGo, caller.lockInGo, caller.lockOverHTTP, caller.lockOverHTTP, caller.operate, caller.operate,
	} {
		c, ctx := caller{r, newSource(s.next())}, dice.With(r.t.Context(), newSource(s.next()).next)
		all.Go(func() {
			for time.Since(r.network.began) < length {
				time.Sleep(c.upTo(pick(c.source, time.Second, 4*time.Minute)))
				move(c, ctx)
			}
		})
	}
	all.Wait()

	time.Sleep(longPeriod + time.Hour)
	time.Sleep(cycle - r.network.soundFor())
	for _, key := range keys {
		if _, err := r.processes[0].Load().Mutex(key).TryAcquire(r.t.Context()); err != nil {
			r.t.Errorf("at the end: got %v, want a free key", err)
		}
	}
	for i := range r.processes {
		r.processes[i].Load().close()
	}
	for i := range r.servers {
		r.servers[i].Load().close()
	}
	time.Sleep(time.Hour) // let background work finish
}
