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

	"github.com/pawlock/pawl/internal/history"
	"github.com/pawlock/pawl/test/sim"
)

// A Config describes one simulated world.
type Config struct {
	Seed     uint64
	Nodes    int           // the number of servers: 1 is a standalone store, more are a quorum. Default 3 or 5, by the seed
	Clients  int           // processes that compete for the key. Default 3
	Workers  int           // competing goroutines in each client. Default 1
	For      time.Duration // the duration of the workload. Default 5s
	Readers  bool          // most acquires are for a read lock
	Overload bool          // waits and holds are short, so with many Workers most calls time out
	Varied   bool          // clients have different options
	Steady   time.Duration // a fixed latency for every message, plus a tiny jitter. Default: random
	Counters []uint64      // by how much the counter of each node begins ahead, with NoWall. Default: by the dice
	Faults   Faults
	Mutant   Mutant
	Trace    bool // record the events in Report.Trace
}

// Faults selects the faults that a world injects.
type Faults struct {
	Loss, Twice float64       // the fraction of messages that are lost, and of requests that are duplicated
	Slow        float64       // the fraction of messages that take up to MaxDelay
	MaxDelay    time.Duration // default 2.7s
	Far         bool          // the first client is far away: its messages take up to a quarter of the TTL
	Pauses      bool          // client processes are paused and resumed
	Moves       bool          // clients are paused during a request, and cut off when they resume
	Partitions  bool          // clients are cut off from some of the servers, or from all
	Freezes     bool          // servers freeze, and execute the queued requests afterwards
	Rates       bool          // each clock drifts at its own rate
	Skew        time.Duration // how far the clock of a node may be off. Default 20ms
	Restarts    bool          // servers restart without data, or from an old snapshot
	Together    bool          // several servers may restart simultaneously
	Unguarded   bool          // servers grant right after a restart, without a quarantine
	Steps       bool          // server clocks jump
	Blind       bool          // clients' clocks don't count the time of a pause
	NoWall      bool          // tokens come from counters alone, not from wall clocks
}

// TTL is the default and maximum TTL of the simulated leases.
const TTL = sim.MaxTTL

// A World consists of the servers, the clients, the network between them, and the resource that the
// key protects.
type World struct {
	cfg      Config
	start    time.Time
	servers  []*Server
	clients  []*Client
	history  history.History
	resource history.Resource

	mu     sync.Mutex
	report Report            // guarded by mu
	lines  []line            // the trace; guarded by mu
	leases []*Lease          // guarded by mu
	first  map[string]uint64 // the number of each client's first attempt; guarded by mu
	last   atomic.Uint64     // the token of the last exclusive lease
	sent   atomic.Int64      // messages
	calm   atomic.Bool       // fault injection has stopped

	callers sync.Map // by claim ID, the call for which the claim was first requested

	unreleased sync.Map // by claim ID, the nonce of a quorum's grant that its holder has not released

	granted uint64       // the highest token that a quorum has granted; guarded by mu
	rejoins atomic.Int64 // that have made a hold
}

// New returns an idle world. It must be created, used and closed inside one testing/synctest bubble.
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

// Run simulates the clients' workload under the faults of cfg, and returns the result. It must be
// called in a testing/synctest bubble.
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

// Close closes all clients, waits until no message is in flight, and returns the result of the checks.
func (w *World) Close() *Report {
	var all sync.WaitGroup
	for _, c := range w.clients {
		all.Go(c.close)
	}
	all.Wait()
	time.Sleep(w.cfg.Faults.MaxDelay*3 + 10*TTL) // long enough for delayed messages and their consequences
	return w.check()
}

// Client returns the client with this zero-based index.
func (w *World) Client(number int) *Client { return w.clients[number] }

// Nodes returns how many servers there are.
func (w *World) Nodes() int { return len(w.servers) }

// Server returns the server with this zero-based index.
func (w *World) Server(number int) *Server { return w.servers[number] }

// now returns the true time since the start, without any clock's drift or offset.
func (w *World) now() time.Duration { return time.Since(w.start) }

// at converts a time since the start to the time.Time that the history uses.
func (w *World) at(t time.Duration) time.Time { return w.start.Add(t) }

// luck returns a random generator that is seeded by the world's seed, the current time and names.
// Unlike with a shared generator, the results don't depend on the order in which goroutines run.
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

// luck is a random generator with helpers for the simulation.
type luck struct{ *rand.Rand }

// upTo returns a random duration from 0 to d.
func (l luck) upTo(d time.Duration) time.Duration { return time.Duration(l.Int64N(int64(d) + 1)) }

// about returns a random duration from -d to d.
func (l luck) about(d time.Duration) time.Duration { return l.upTo(2*d) - d }

func (l luck) chance(p float64) bool { return p > 0 && l.Float64() < p }

// apart returns a tiny random delay, which separates events that would otherwise be simultaneous.
func (l luck) apart() time.Duration { return 1 + l.upTo(50*time.Microsecond) }

// sound reports whether leases are guaranteed not to overlap under these faults.
func (c Config) sound() bool {
	f := c.Faults
	return !f.Steps && !f.Blind && !(f.Restarts && (f.Unguarded || c.Nodes == 1))
}
