package world_test

import (
	"flag"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/test/sim/world"
)

var (
	seeds  = flag.Int("seeds", 80, "worlds to simulate; make seeds does 2000")
	seed   = flag.Int("seed", -1, "the one world to simulate, and to tell of")
	mutant = flag.String("mutant", "", "the mistake that is planted in the world of -seed")
)

type weather struct {
	name string
	cfg  world.Config
}

// weathers are the combinations of faults to simulate. A seed uses the one at index seed %
// len(weathers).
var weathers = []weather{
	{"calm", world.Config{}},
	{"rough", world.Config{Varied: true, Faults: rough(world.Faults{})}},
	{"counters alone", world.Config{Faults: rough(world.Faults{NoWall: true})}},
	{"clocks set", world.Config{Faults: rough(world.Faults{Steps: true, Blind: true})}},
	{"restarts", world.Config{Faults: rough(world.Faults{Restarts: true, Together: true})}},
	{"restarts, one by one", world.Config{Faults: rough(world.Faults{Restarts: true})}},
	{"one server", world.Config{Nodes: 1, Workers: 2, Varied: true, Faults: rough(world.Faults{})}},
	{"one server, far away", world.Config{Nodes: 1, Clients: 4, For: 20 * time.Second, Faults: rough(world.Faults{Far: true})}},
	{"readers and writers", world.Config{Nodes: 1, Workers: 2, Readers: true, Faults: rough(world.Faults{})}},
	{"one server that forgets", world.Config{Nodes: 1, Workers: 2, Faults: rough(world.Faults{Restarts: true})}},
	{"clocks set, counters alone", world.Config{Faults: rough(world.Faults{NoWall: true, Steps: true, Blind: true})}},
	{"restarts, clocks apart", world.Config{Faults: rough(world.Faults{Restarts: true, Together: true, Skew: 100 * ms})}},
}

func rough(f world.Faults) world.Faults {
	f.Loss, f.Twice, f.Slow = 0.05, 0.1, 0.05
	f.Pauses, f.Moves, f.Partitions, f.Freezes, f.Rates = true, true, true, true, true
	return f
}

// run runs the world of a seed.
func run(t *testing.T, seed int, m world.Mutant, trace bool) (r *world.Report) {
	cfg := weathers[seed%len(weathers)].cfg
	cfg.Seed, cfg.Mutant, cfg.Trace = uint64(seed), m, trace
	synctest.Test(t, func(*testing.T) { r = world.Run(cfg) })
	return r
}

// The real client and quorum, without a mutant, keep their guarantees in every world.
func TestEveryPropertyHoldsInEveryWorld(t *testing.T) {
	if *seed >= 0 {
		r := run(t, *seed, mutants[*mutant], true)
		t.Logf("%s\n%s", weathers[*seed%len(weathers)].name, strings.Join(r.Trace, "\n"))
		if len(r.Violations) > 0 {
			t.Error(r.Violations)
		}
		return
	}
	sums := make([]world.Report, len(weathers))
	var mu sync.Mutex
	each(t, *seeds, func(t *testing.T, s int) bool {
		r := run(t, s, world.Mutant{}, false)
		if len(r.Violations) > 0 {
			t.Errorf("%s: %stell all of it: %s", weathers[s%len(weathers)].name, run(t, s, world.Mutant{}, true).Failed(), again(s, ""))
		}
		mu.Lock()
		defer mu.Unlock()
		sum := &sums[s%len(weathers)]
		sum.Holds += r.Holds
		sum.Confirmed += r.Confirmed
		sum.Rejoins += r.Rejoins
		sum.Messages += r.Messages
		sum.Writes += r.Writes
		sum.Refused += r.Refused
		return !t.Failed()
	})
	if *seeds >= 80 && !slices.ContainsFunc(sums, func(s world.Report) bool { return s.Rejoins > 0 }) {
		t.Error("no node has taken back a hold: the run proves nothing about rejoins")
	}
	for i, s := range sums {
		t.Logf("%-26s %6d leases, %5d confirmed in a second round, %5d rejoins; %7d messages; %6d writes, %5d refused",
			weathers[i].name, s.Holds, s.Confirmed, s.Rejoins, s.Messages, s.Writes, s.Refused)
		if s.Holds == 0 && *seeds >= len(weathers) && !t.Failed() {
			t.Errorf("%s: nobody got a lease: the run proves nothing", weathers[i].name)
		}
	}
}

// each calls f with the numbers from 0 to n-1, on all processors. A goroutine stops when its call
// returns false.
func each(t *testing.T, n int, f func(*testing.T, int) bool) {
	var next atomic.Int64
	t.Run("worlds", func(t *testing.T) {
		for i := range runtime.GOMAXPROCS(0) {
			t.Run(fmt.Sprint(i), func(t *testing.T) {
				t.Parallel()
				for s := next.Add(1) - 1; s < int64(n) && f(t, int(s)); s = next.Add(1) - 1 {
				}
			})
		}
	})
}

// again returns the command that reruns the world of a seed.
func again(seed int, mutant string) string {
	command := fmt.Sprintf("go test ./test/sim/world -v -run '^TestEveryPropertyHoldsInEveryWorld$' -seed=%d", seed)
	if mutant != "" {
		command += fmt.Sprintf(" -mutant='%s'", mutant)
	}
	return command
}
