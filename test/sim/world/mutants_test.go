package world_test

import (
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/pawlock/pawl/test/sim/world"
)

// mutants are the deliberate bugs that the simulation must detect, keyed by their name for the -mutant
// flag.
var mutants = map[string]world.Mutant{
	"":                        {},
	"no write-back":           {NoWriteBack: true},
	"a renewal re-creates":    {RenewRecreates: true},
	"valid from the answer":   {ValidityFromReply: true},
	"one nonce of the client": {NoncePerClient: true},
	"leases on a wall clock":  {WallClock: true},
	"nothing expires":         {NothingExpires: true},
}

// Each mutant must violate a property within the first thousand seeds. The test first tries the seed
// that exposed the mutant last time, and searches the others only if a code change has made that seed
// pass.
func TestEachPlantedMistakeIsFound(t *testing.T) {
	for _, test := range []struct {
		mutant     string
		properties []string
		seed       int
	}{
		{"no write-back", []string{world.P1, world.P2, world.P3}, 2},
		{"a renewal re-creates", []string{world.P7}, 1},
		{"valid from the answer", []string{world.P4}, 5},
		{"one nonce of the client", []string{world.P1, world.P4}, 6},
		{"leases on a wall clock", []string{world.P4, world.P6}, 0},
		{"nothing expires", []string{world.L1}, 1},
	} {
		t.Run(test.mutant, func(t *testing.T) {
			shows := func(t *testing.T, s int) bool {
				r := run(t, s, mutants[test.mutant], false)
				return slices.ContainsFunc(r.Violations, func(v world.Violation) bool { return slices.Contains(test.properties, v.Property) })
			}
			found := -1
			if shows(t, test.seed) {
				found = test.seed
			} else {
				var mu sync.Mutex
				each(t, 1000, func(t *testing.T, s int) bool {
					yes := shows(t, s)
					mu.Lock()
					defer mu.Unlock()
					if yes {
						found = s
					}
					return found < 0
				})
			}
			if found < 0 {
				t.Fatalf("got no violation of %v in a thousand worlds", test.properties)
			}
			text := run(t, found, mutants[test.mutant], true).Failed()
			t.Logf("%s\ntell all of it: %s", text, again(found, test.mutant))
			if !strings.Contains(text, "HOLDS the key") || !strings.Contains(text, "!!!") {
				t.Errorf("got %q, want a text that tells what led to it", text)
			}
		})
	}
}
