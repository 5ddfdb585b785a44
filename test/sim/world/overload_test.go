package world_test

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/test/sim/world"
)

// Most calls time out, so stand-ins request the key, and pass their grants to other goroutines.
func TestEveryPropertyHoldsUnderOverload(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			var inherited atomic.Int64
			each(t, max(*seeds/8, 10), func(t *testing.T, seed int) bool {
				synctest.Test(t, func(t *testing.T) {
					r := world.Run(world.Config{
						Seed: uint64(seed), Nodes: nodes, Workers: 10, Overload: true, Varied: seed%2 == 1, Faults: rough(world.Faults{}), Trace: true,
					})
					if len(r.Violations) > 0 {
						t.Errorf("seed %d: %s", seed, r.Failed())
					}
					inherited.Add(int64(r.Inherited))
				})
				return !t.Failed()
			})
			t.Logf("%d grants were inherited", inherited.Load())
			if inherited.Load() == 0 {
				t.Error("no stand-in was granted the key: the run proves nothing")
			}
		})
	}
}
