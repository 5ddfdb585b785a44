// Package verify tests a store's locks under injected faults. It runs simulated clients, disrupts their
// connections and pauses them. It then checks the recorded history for violations, such as two concurrent
// holders.
package verify

import (
	"cmp"
	"context"
	crypto "crypto/rand"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/history"
)

// Prefix is the prefix of every key that a run uses. A run reads and writes no other keys.
const Prefix = "pawl-verify/"

// Forgotten is the kind of violation in which the store took a lock from its holder before the TTL
// expired. It counts even if no other client acquired the lock, so the history of the holds alone does
// not show it.
const Forgotten = "forgotten"

// Config configures a run.
type Config struct {
	// Connect opens the backend for one more simulated process. It must call the function lay once for
	// each server, to get a new Wire, and send that server's requests over that Wire. Each Wire fails
	// independently.
	Connect  func(lay func() *Wire) (driver.Backend, error)
	Forgets  bool // the store has a quarantine: if it loses a lock, it grants the lock to nobody until the lease has expired
	Clients  int
	Duration time.Duration
	TTL      time.Duration // the claims' TTL. The default is a second, or the store's minimum
	Seed     uint64        // seeds the faults and the clients' choices. The default is random
}

// A Result is the outcome of a run.
type Result struct {
	Violations []history.Violation // empty if the locks behaved correctly
	Took       time.Duration
	TTL        time.Duration
	Acquired   int             // grants
	HandedOver int             // grants to a different client than the key's previous holder
	Renewed    int             // renewals that the store has confirmed
	Waits      []time.Duration // how long the client waited for each grant, in ascending order
	First      uint64          // the smallest token, 0 if there was none
	Last       uint64          // the largest token
	Faults     map[Fault]int   // how often each fault took effect
	Refused    int             // writes that were rejected for a stale token
	Early      int             // holds that the store dropped before their lease expired
	Left       int             // claims that remain in the store, although all were released or should have expired
	Trouble    error           // the latest error of a failed request, other than errBroken; nil if there was none
	Silent     error           // the error of the final inspection of the store, or nil if that succeeded
	Seen       *history.History
}

// maxProcesses is the maximum number of backends in a run. Clients share them, as the goroutines of a
// program do.
const maxProcesses = 4

// A process simulates one program: a backend that several clients share, and its wires.
type process struct {
	backend driver.Backend
	wires   []*Wire
}

// Run lets clients work until cfg.Duration is over or ctx ends, and judges. It fails
// if there is no backend, or the store does not grant and renew a lock even when all is well.
func Run(ctx context.Context, cfg Config) (*Result, error) {
	var processes []*process
	defer func() {
		for _, p := range processes {
			p.backend.Close()
			for _, w := range p.wires {
				w.Net.Close()
			}
		}
	}()
	for range min(cfg.Clients, maxProcesses) {
		p := new(process)
		var err error
		p.backend, err = cfg.Connect(func() *Wire {
			w := new(Wire)
			p.wires = append(p.wires, w)
			return w
		})
		if err != nil {
			return nil, err
		}
		processes = append(processes, p)
	}
	b := processes[0].backend
	traits := b.Traits()
	working, stop := context.WithTimeout(ctx, cfg.Duration)
	defer stop()
	ttl := max(time.Second, traits.MinTTL)
	if traits.MaxTTL > 0 {
		ttl = min(ttl, traits.MaxTTL)
	}
	r := &run{
		ttl: cmp.Or(cfg.TTL, ttl), shapes: shapes(Prefix+strings.ToLower(crypto.Text())+"/", cfg.Clients, traits),
		stop: stop, holder: make(map[string]string),
	}
	r.guard.History = &r.seen
	if err := r.probe(b); err != nil {
		return nil, err
	}
	began := time.Now()
	r.work(working, processes, cfg.Clients, cmp.Or(cfg.Seed, rand.Uint64()))
	took := time.Since(began)
	left, silent := r.tidy(b)
	if r.failed != nil {
		return nil, r.failed
	}
	out := r.result(traits, cfg.Forgets)
	out.Took, out.Left, out.Silent = took, left, silent
	for _, p := range processes {
		for _, w := range p.wires {
			for fault, n := range w.hits() {
				out.Faults[fault] += n
			}
		}
	}
	return out, nil
}

// work runs the clients and injects faults until ctx is done. It returns when all clients have stopped
// and all wires are healed.
func (r *run) work(ctx context.Context, processes []*process, clients int, seed uint64) {
	var all sync.WaitGroup
	for i, p := range processes {
		for j, w := range p.wires {
			all.Go(func() { w.fail(ctx, rand.New(rand.NewPCG(seed+uint64(j), uint64(i))), r.ttl) })
		}
	}
	for i := range clients {
		name := fmt.Sprint("client ", i+1)
		c := &client{
			process: processes[i%len(processes)], run: r, name: name, ids: driver.NewIdentity(name),
			rand: rand.New(rand.NewPCG(seed, uint64(maxProcesses+i))),
		}
		all.Go(func() {
			for ctx.Err() == nil {
				c.section(ctx)
			}
		})
	}
	all.Wait()
}
