package world_test

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/test/sim/world"
)

// granted is a moment after the nodes have granted, and before the client sends its confirmation.
// Each message takes a millisecond.
const granted = 1500 * time.Microsecond

// Each condition of a confirmation is needed, and has a schedule. The schedule breaks a
// property with the mistake, and nothing without it.
func TestEachMistakeInAConfirmationIsFound(t *testing.T) {
	for _, test := range []struct {
		name     string
		mutant   world.Mutant
		counters []uint64
		breaks   string
		play     func(w *world.World, a, b *world.Client)
	}{
		{"a node confirms after the hold has ended", world.Mutant{UnconditionalConfirm: true}, []uint64{29, 9, 29}, world.P1, func(w *world.World, a, b *world.Client) {
			var first sync.WaitGroup
			defer first.Wait()
			a.Cut(2)
			first.Go(func() { takeTurn(a) }) // nodes 0 and 1 grant 30 and 10
			time.Sleep(granted)
			a.Delay(1, 20*ms)
			w.Server(1).Expire()
			b.Cut(0)
			takeTurn(b) // nodes 1 and 2 grant 11 and 30
		}},
		{"a majority of the nodes that granted confirms", world.Mutant{HalfOfGranters: true}, []uint64{29, 9, 9, 10, 10}, world.P2, func(w *world.World, a, b *world.Client) {
			a.Cut(3, 4)
			time.AfterFunc(granted, w.Server(2).Expire)
			takeTurn(a) // nodes 0 to 2 grant 30, 10 and 10
			b.Cut(0, 1)
			takeTurn(b) // nodes 2 to 4 each grant 11
		}},
		{"a node that never granted confirms", world.Mutant{NonGranterAcks: true}, []uint64{29, 9, 10, 4, 4}, world.P3, func(w *world.World, a, b *world.Client) {
			var second sync.WaitGroup
			defer second.Wait()
			b.Cut(0, 1)
			b.Delay(2, 20*ms)
			second.Go(func() { takeTurn(b) }) // 5 and 5, and 12 after the turn of a
			time.Sleep(granted)
			time.AfterFunc(granted, w.Server(2).Expire)
			takeTurn(a) // nodes 0 to 2 grant 30, 10 and 11
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			play := func(m world.Mutant) (r *world.Report) {
				synctest.Test(t, func(*testing.T) {
					w := world.New(world.Config{Nodes: len(test.counters), Counters: test.counters, Clients: 2, Steady: ms, Faults: world.Faults{NoWall: true}, Mutant: m, Trace: true})
					test.play(w, w.Client(0), w.Client(1))
					r = w.Close()
				})
				return r
			}
			if r := play(test.mutant); !slices.ContainsFunc(r.Violations, func(v world.Violation) bool { return v.Property == test.breaks }) {
				t.Errorf("with the mistake: got the violations %v, want %s\n%s", r.Violations, test.breaks, strings.Join(r.Trace, "\n"))
			}
			if r := play(world.Mutant{}); len(r.Violations) > 0 || r.Holds != 2 {
				t.Errorf("without the mistake: got %d leases and the violations %v, want 2 and none\n%s", r.Holds, r.Violations, strings.Join(r.Trace, "\n"))
			}
		})
	}
}

// takeTurn acquires the key and releases it at once.
func takeTurn(c *world.Client) {
	if lease := c.Acquire(3 * world.TTL); lease != nil {
		lease.Release()
	}
}
