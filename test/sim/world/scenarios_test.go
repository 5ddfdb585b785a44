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

// A scenario is a thing that goes wrong with locks, played by two clients, and what
// becomes of it. The transcript tells it line by line.
type scenario struct {
	name   string
	nodes  int // one is a single server
	faults world.Faults
	breaks []string // the properties that no lock of that kind can keep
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
		first.Write() // once it goes on, and does not look
		first.Release()
		second.Release()
	}},
	{"the holder is cut off", 3, world.Faults{}, nil, func(w *world.World, a, b *world.Client) {
		first := a.Acquire(world.TTL)
		time.Sleep(10 * ms)
		a.Cut(0, 1, 2)
		second := b.Acquire(2 * world.TTL) // and not before the other was told
		second.Write()
		a.Cut()
		first.Release()
		second.Release()
	}},
	{"answers are lost", 1, world.Faults{}, nil, func(w *world.World, a, _ *world.Client) {
		a.Deafen(true)
		time.AfterFunc(340*ms, func() { a.Deafen(false) })
		first := a.Acquire(2 * world.TTL) // the grant of the first request
		time.Sleep(200 * ms)
		a.Deafen(true)
		time.AfterFunc(300*ms, func() { a.Deafen(false) })
		time.Sleep(400 * ms) // a renewal is tried again
		a.Deafen(true)
		time.AfterFunc(100*ms, func() { a.Deafen(false) })
		first.Release() // and so is the release
	}},
	{"a node forgets, without a quarantine", 3, world.Faults{Unguarded: true}, []string{world.P4}, forgetful},
	{"a node forgets, with a quarantine", 3, world.Faults{}, nil, forgetful},
	{"a node's clock is set", 3, world.Faults{}, nil, clockSet},
	{"the clock of a single server is set", 1, world.Faults{}, []string{world.P4}, clockSet},
	{"a failover loses the lock", 1, world.Faults{}, []string{world.P4}, func(w *world.World, a, b *world.Client) {
		w.Server(0).Snapshot() // the last that the replica has heard
		first := a.Acquire(world.TTL)
		first.Write()
		time.Sleep(10 * ms)
		w.Server(0).Restart(20*ms, false)
		time.Sleep(30 * ms)
		second := b.Acquire(world.TTL)
		second.Write()
		time.Sleep(10 * ms)
		first.Write()
		time.Sleep(400 * ms) // a renewal finds it out
		first.Release()
		second.Release()
	}},
}

// forgetful has a lock on two of three nodes, one of which restarts empty.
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
		first.Write() // it knows nothing of this
		second.Release()
	}
	first.Write()
	time.Sleep(10 * ms)
	first.Release()
}

// clockSet has a lock on as many nodes as it takes, one of which has its clock set
// ahead.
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
		first.Write() // it knows nothing of this
		second.Release()
	}
	first.Write()
	time.Sleep(10 * ms)
	first.Release()
}

// Each scenario goes as its transcript tells, and breaks what it says, and nothing
// else.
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
