// Package world runs the real client and the real quorum of pawl in a simulated world, in
// a bubble of testing/synctest, so a minute passes in milliseconds. The servers, the
// network and the clocks are simulated. Processes stop and go on. Messages are lost,
// delayed and delivered twice, servers forget, and clocks are set. One seed decides
// everything. Every run is checked for the properties that the locks promise.
//
// Everything happens at a nanosecond of its own, and what is thrown for depends
// on nothing but the seed, the time and the names of those who are concerned. So a
// seed that fails fails again, although the goroutines of one moment run in any
// order.
//
// The seed also decides the random pauses of internal/dice. To check that, a test runs worlds twice
// and compares their events. A failing world prints its events, and the command that repeats it.
// The quorum's timers go on while a process is paused.
//
// The tests also plant mistakes, and check that a world or a fixed schedule finds each.
//
//	go test ./test/sim/world -run EveryWorld -seeds=10000 -timeout=10m
//	go test ./test/sim/world -run EveryWorld -seed=13 -v    # all events of one world
//	go test ./test/sim/world -run Scenarios -update         # rewrite the transcripts in testdata
package world

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl/driver/history"
	"github.com/pawlock/pawl/test/sim"
)

// A Config is one world.
type Config struct {
	Seed     uint64
	Nodes    int           // servers; one of them is a store by itself, more are a quorum. Default 3 or 5, by the seed
	Clients  int           // processes that want the key. Default 3
	Workers  int           // goroutines in each of them that do. Default 1
	For      time.Duration // how long they go on. Default 5s
	Readers  bool          // most of them want to share the key
	Overload bool          // waits and holds are short, so with many Workers most calls time out
	Varied   bool          // clients have different options
	Steady   time.Duration // how long every message takes, but for a moment. Default: by the dice
	Counters []uint64      // by how much the counter of each node begins ahead, with NoWall. Default: by the dice
	Faults   Faults
	Mutant   Mutant
	Trace    bool // keep what happens, for Report.Trace
}

// Faults are what may go wrong in a world.
type Faults struct {
	Loss, Twice float64       // shares of the requests, and of the answers
	Slow        float64       // share of the messages that take up to MaxDelay
	MaxDelay    time.Duration // default 2.7s
	Far         bool          // the first client is far away: its messages take up to a quarter of the TTL
	Pauses      bool          // processes are stopped, and go on where they were
	Moves       bool          // processes are stopped in the middle of a request, and can't reach anybody right after
	Partitions  bool          // clients are cut off from some of the servers, or from all
	Freezes     bool          // servers stop, and carry out later what has come meanwhile
	Rates       bool          // no two clocks run equally fast
	Skew        time.Duration // how far the clock of a node may be off. Default 20ms
	Restarts    bool          // servers come back empty, or from an old snapshot
	Together    bool          // several of them at once
	Unguarded   bool          // servers grant right after a restart, without a quarantine
	Steps       bool          // servers' clocks are set
	Blind       bool          // clients' clocks don't count the time of a pause
	NoWall      bool          // no clock helps with the tokens: counters alone
}

// TTL is that of every lease.
const TTL = sim.MaxTTL

// A World is the servers, the clients, the network between them and the resource
// that the key protects.
type World struct {
	cfg      Config
	start    time.Time
	servers  []*Server
	clients  []*Client
	history  history.History
	resource history.Resource

	mu     sync.Mutex
	report Report            // guarded by mu
	lines  []line            // of the trace; guarded by mu
	leases []*Lease          // guarded by mu
	first  map[string]uint64 // number of the first attempt, by client; guarded by mu
	last   atomic.Uint64     // the token of the last exclusive lease
	sent   atomic.Int64      // messages
	calm   atomic.Bool       // the faults are over

	callers sync.Map // by claim ID, the call for which the claim was first requested

	granted uint64       // the highest token that a quorum has granted; guarded by mu
	rejoins atomic.Int64 // that have made a hold
}

// New returns a world in which nothing happens yet. It has to be made, and to
// live, in a bubble of testing/synctest, and to be closed before that ends.
func New(cfg Config) *World {
	r := rand.New(rand.NewPCG(cfg.Seed, 0x5eed))
	if nodes := 3 + 2*r.IntN(2); cfg.Nodes == 0 {
		cfg.Nodes = nodes
	}
	if cfg.Clients == 0 {
		cfg.Clients = 3
	}
	if cfg.Workers == 0 {
		cfg.Workers = 1
	}
	if cfg.For == 0 {
		cfg.For = 5 * time.Second
	}
	if cfg.Faults.MaxDelay == 0 {
		cfg.Faults.MaxDelay = 2700 * time.Millisecond
	}
	w := &World{cfg: cfg, start: time.Now(), report: Report{Config: cfg}, first: make(map[string]uint64)}
	w.resource.History = &w.history
	for i := range cfg.Nodes {
		w.servers = append(w.servers, newServer(w, i))
	}
	for i := range cfg.Clients {
		w.clients = append(w.clients, newClient(w, i))
	}
	return w
}

// Run lets the clients of a world work under its faults, and reports what came of
// it. It has to be called in a bubble of testing/synctest.
func Run(cfg Config) *Report {
	w := New(cfg)
	var work sync.WaitGroup
	for _, c := range w.clients {
		for i := range w.cfg.Workers {
			work.Go(func() { c.work(i) })
		}
	}
	w.trouble()
	work.Wait()
	w.aftermath()
	return w.Close()
}

// Close ends all clients, waits until the last message has come or gone, and
// reports what came of the world.
func (w *World) Close() *Report {
	var all sync.WaitGroup
	for _, c := range w.clients {
		all.Go(c.close)
	}
	all.Wait()
	time.Sleep(w.cfg.Faults.MaxDelay*3 + 10*TTL) // also for what follows from it
	return w.check()
}

// Client returns the client of this number, from 0.
func (w *World) Client(number int) *Client { return w.clients[number] }

// Nodes returns how many servers there are.
func (w *World) Nodes() int { return len(w.servers) }

// Server returns the server of this number, from 0.
func (w *World) Server(number int) *Server { return w.servers[number] }

// now returns the true time.
func (w *World) now() time.Duration { return time.Since(w.start) }

// at returns the true time as the history has it.
func (w *World) at(t time.Duration) time.Time { return w.start.Add(t) }

// luck returns dice for the named things and this moment. The order in which they are
// thrown makes no difference, as it would with shared dice.
func (w *World) luck(names ...string) luck {
	const prime = 1099511628211 // FNV-1a
	h := uint64(14695981039346656037) ^ uint64(w.now())
	for _, name := range names {
		for i := range len(name) {
			h = (h ^ uint64(name[i])) * prime
		}
		h = (h ^ 0xff) * prime
	}
	return luck{rand.New(rand.NewPCG(w.cfg.Seed, h))}
}

// luck is dice with the throws that a world needs.
type luck struct{ *rand.Rand }

// upTo returns a time from 0 to d.
func (l luck) upTo(d time.Duration) time.Duration { return time.Duration(l.Int64N(int64(d) + 1)) }

// about returns a time from -d to d.
func (l luck) about(d time.Duration) time.Duration { return l.upTo(2*d) - d }

func (l luck) chance(p float64) bool { return p > 0 && l.Float64() < p }

// apart returns a moment, by which those are kept apart who would do something at
// the same time.
func (l luck) apart() time.Duration { return 1 + l.upTo(50*time.Microsecond) }

// sound reports whether leases never overlap in this world.
func (c Config) sound() bool {
	f := c.Faults
	return !f.Steps && !f.Blind && !(f.Restarts && (f.Unguarded || c.Nodes == 1))
}
