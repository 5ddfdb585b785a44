package world_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/test/sim/world"
)

// A seed produces the same trace each time, to the nanosecond, however simultaneous goroutines are
// scheduled.
func TestASeedIsRepeatedExactly(t *testing.T) {
	for _, test := range []struct {
		weather string
		seed    uint64
		last    time.Duration
		times   int
	}{
		{"counters alone", 2, 1500 * ms, 50},
		{"restarts, one by one", 5, 1500 * ms, 50},
		{"one server", 6, 1500 * ms, 50},
		{"restarts", 319, 5 * time.Second, 15}, // two attempts end simultaneously, and both must still release on an unresponsive server
	} {
		t.Run(test.weather, func(t *testing.T) {
			i := slices.IndexFunc(weathers, func(w weather) bool { return w.name == test.weather })
			cfg := weathers[i].cfg
			cfg.Seed, cfg.For, cfg.Trace = test.seed, test.last, true
			var first *world.Report
			for n := range test.times {
				var r *world.Report
				synctest.Test(t, func(*testing.T) { r = world.Run(cfg) })
				if first == nil {
					first = r
				}
				if !slices.Equal(r.Trace, first.Trace) {
					t.Fatalf("the run number %d differs from the first:\n%s", n+1, difference(first.Trace, r.Trace))
				}
			}
			if first.Holds == 0 {
				t.Error("nobody got a lease: the run proves nothing")
			}
		})
	}
}

// difference shows where two traces diverge.
func difference(a, b []string) string {
	i := 0
	for i < min(len(a), len(b)) && a[i] == b[i] {
		i++
	}
	part := func(lines []string) string { return strings.Join(lines[min(i, len(lines)):min(i+3, len(lines))], "\n") }
	return strings.Join(a[max(0, i-10):i], "\n") + "\nand then\n" + part(a) + "\nor\n" + part(b)
}
