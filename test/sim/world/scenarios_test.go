package world_test

import (
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/test/sim/world"
)

var update = flag.Bool("update", false, "write the transcripts in testdata anew")

const ms = time.Millisecond

// A scenario is a scripted failure with two clients. Its transcript in testdata lists the expected
// events.
type scenario struct {
	name   string
	nodes  int // 1 means a single server, not a quorum
	faults world.Faults
	breaks []string // the properties that this kind of lock cannot guarantee here
	play   func(w *world.World, a, b *world.Client)
}

var scenarios = []scenario{
	{"a pause past the TTL", 1, world.Faults{}, nil, func(w *world.World, a, b *world.Client) {
		first := a.Acquire(world.TTL)
		first.Write()
		time.Sleep(100 * ms)
		a.Pause(1500 * ms)
		second := b.Acquire(2 * world.TTL)
		second.Write()
		first.Write() // after the pause, without checking the lease
		first.Release()
		second.Release()
	}},
	{"the holder is cut off", 3, world.Faults{}, nil, func(w *world.World, a, b *world.Client) {
		first := a.Acquire(world.TTL)
		time.Sleep(10 * ms)
		a.Cut(0, 1, 2)
		second := b.Acquire(2 * world.TTL) // granted only after a has learned of its loss
		second.Write()
		a.Cut()
		first.Release()
		second.Release()
	}},
	{"answers are lost", 1, world.Faults{}, nil, func(w *world.World, a, _ *world.Client) {
		a.Deafen(true)
		time.AfterFunc(340*ms, func() { a.Deafen(false) })
		first := a.Acquire(2 * world.TTL) // the retry returns the grant of the first request
		time.Sleep(200 * ms)
		a.Deafen(true)
		time.AfterFunc(300*ms, func() { a.Deafen(false) })
		time.Sleep(400 * ms) // a renewal is retried
		a.Deafen(true)
		time.AfterFunc(100*ms, func() { a.Deafen(false) })
		first.Release() // the release is retried too
	}},
	{"a node forgets, without a quarantine", 3, world.Faults{Unguarded: true}, []string{world.P4}, forgetful},
	{"a node forgets, with a quarantine", 3, world.Faults{}, nil, forgetful},
	{"a holder loses its majority", 3, world.Faults{}, nil, func(w *world.World, a, b *world.Client) {
		a.Cut(2)
		first := a.Acquire(world.TTL)
		time.Sleep(10 * ms)
		a.Cut()
		w.Server(1).Restart(20*ms, true)
		time.Sleep(world.TTL / 2)
		if second := b.Acquire(20 * ms); second != nil { // a has been told, and is still stopping
			second.Release()
		}
		first.Release()
		if second := b.Acquire(100 * ms); second != nil {
			second.Release()
		}
	}},
	{"a node's clock is set", 3, world.Faults{}, nil, clockSet},
	{"the clock of a single server is set", 1, world.Faults{}, []string{world.P4}, clockSet},
	{"a failover loses the lock", 1, world.Faults{}, []string{world.P4}, func(w *world.World, a, b *world.Client) {
		w.Server(0).Snapshot() // the last state that reached the replica
		first := a.Acquire(world.TTL)
		first.Write()
		time.Sleep(10 * ms)
		w.Server(0).Restart(20*ms, false)
		time.Sleep(30 * ms)
		second := b.Acquire(world.TTL)
		second.Write()
		time.Sleep(10 * ms)
		first.Write()
		time.Sleep(400 * ms) // a renewal detects the loss
		first.Release()
		second.Release()
	}},
}

// forgetful acquires a lock on two of three nodes, and then restarts one of the two without its data.
func forgetful(w *world.World, a, b *world.Client) {
	a.Cut(2)
	first := a.Acquire(world.TTL)
	first.Write()
	time.Sleep(10 * ms)
	w.Server(1).Restart(20*ms, true)
	time.Sleep(30 * ms)
	if second := b.Acquire(200 * ms); second != nil {
		second.Write()
		time.Sleep(10 * ms)
		first.Write() // a does not know that b holds the key
		second.Release()
	}
	first.Write()
	time.Sleep(10 * ms)
	first.Release()
}

// clockSet acquires a lock on a bare majority of the nodes, and then moves the clock of one of those
// forward.
func clockSet(w *world.World, a, b *world.Client) {
	if w.Nodes() > 1 {
		a.Cut(2)
	}
	first := a.Acquire(world.TTL)
	first.Write()
	time.Sleep(10 * ms)
	w.Server(w.Nodes() / 2).Step(2 * world.TTL)
	if second := b.Acquire(200 * ms); second != nil {
		second.Write()
		time.Sleep(10 * ms)
		first.Write() // a does not know that b holds the key
		second.Release()
	}
	first.Write()
	time.Sleep(10 * ms)
	first.Release()
}

// Each scenario matches its transcript, and violates exactly the properties that it lists.
func TestScenariosGoAsTold(t *testing.T) {
	for _, s := range scenarios {
		t.Run(s.name, func(t *testing.T) {
			var r *world.Report
			synctest.Test(t, func(*testing.T) {
				w := world.New(world.Config{Nodes: s.nodes, Clients: 2, Steady: ms, Faults: s.faults, Trace: true})
				s.play(w, w.Client(0), w.Client(1))
				r = w.Close()
			})
			var broken []string
			for _, v := range r.Violations {
				broken = append(broken, v.Property)
			}
			if !slices.Equal(slices.Compact(broken), s.breaks) {
				t.Errorf("got the violations %v, want %v", r.Violations, s.breaks)
			}
			got := strings.Join(r.Trace, "\n") + "\n"
			file := filepath.Join("testdata", strings.NewReplacer(" ", "-", ",", "", "'", "").Replace(s.name)+".txt")
			if *update {
				if err := os.WriteFile(file, []byte(got), 0o666); err != nil {
					t.Fatal(err)
				}
			}
			want, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			if got != string(want) {
				t.Errorf("the story has changed (-update writes it anew):\n%s", difference(strings.Split(string(want), "\n"), r.Trace))
			}
		})
	}
}
