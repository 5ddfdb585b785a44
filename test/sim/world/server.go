package world

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
)

// Key is the key that all clients compete for.
const Key = "key"

// A Server is a simulated server that stores the key, and may lose its data.
type Server struct {
	world *World
	name  string
	rate  float64 // its clock's drift as a fraction, positive if fast

	mu      sync.Mutex
	store   store         // guarded by mu
	offset  time.Duration // its clock's offset from the true time; guarded by mu
	set     time.Duration // the part of offset that Step added; guarded by mu
	down    bool          // guarded by mu
	frozen  time.Duration // the time at which a Freeze ends; guarded by mu
	changed chan struct{} // closed and replaced when the key may be available; guarded by mu
	grants  []*grant      // oldest first; guarded by mu

	released map[string]bool // the IDs whose release has come; guarded by mu
}

// A store is a server's state for the key. It never reads a clock: callers pass the time.
type store interface {
	acquire(c driver.Claim, notAfter, now time.Time) (driver.Grant, error)
	renew(c driver.Claim, now time.Time) (driver.Grant, error)
	release(c driver.Claim, now time.Time) error
	holders(now time.Time) []driver.Holder
	ready(c driver.Claim, now time.Time) bool
	keep()    // takes a snapshot for restart
	forget()  // discards the snapshot
	restart() // restores the snapshot, or starts empty if there is none
}

// A grant records a hold that a server has granted, for checkOrder.
type grant struct {
	id    string
	value uint64
	floor uint64 // the highest value that the counter was raised to during the hold
	at    time.Duration
}

func newServer(w *World, number int) *Server {
	s := &Server{world: w, name: fmt.Sprintf("n%d", number), changed: make(chan struct{}), released: make(map[string]bool)}
	luck := w.luck(s.name)
	if w.cfg.Faults.Rates {
		s.rate = luck.Float64()*0.008 - 0.004
	}
	if w.cfg.Nodes == 1 {
		s.name = "S"
		s.store = newSingle(w)
	} else {
		s.offset = luck.about(cmp.Or(w.cfg.Faults.Skew, 20*time.Millisecond))
		s.store = newNode(w, number, luck)
	}
	return s
}

// time returns the time on the server's clock.
func (s *Server) time() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.clock()
}

// clock is like time, but the caller holds mu.
func (s *Server) clock() time.Time {
	now := s.world.now()
	t := now + s.offset + time.Duration(float64(now)*s.rate)
	if s.world.cfg.Faults.NoWall {
		return time.Unix(100, 0).Add(t) // so far in the past that nodes reject every client's token candidate
	}
	return s.world.at(t)
}

// An answer is a server's response.
type answer struct {
	grant driver.Grant
	state driver.State
	err   error
	now   time.Time // the server's clock
}

// carryOut executes a request, and checks P7: the request must not affect another claim's hold, or
// recreate one that has ended. The caller holds mu.
func (s *Server) carryOut(op, id string, do func(store, time.Time) answer) answer {
	w, now := s.world, s.clock()
	before := s.store.holders(now)
	a := do(s.store, now)
	a.now = now
	after := s.store.holders(now)
	for _, h := range before {
		if h.ID != id && !has(after, h) {
			w.violate(P7, "%s by %s ended the hold of %s at %s", op, w.short(id), w.short(h.ID), s.name)
		}
	}
	for _, h := range after {
		switch {
		case has(before, h):
		case op == rejoin && s.released[id] && w.cfg.sound():
			w.violate(P7, "a rejoin has brought back %s after its release at %s", w.short(id), s.name)
		case op == rejoin:
			w.rejoins.Add(1)
			fallthrough
		case op == acquisition:
			s.grants = append(s.grants, &grant{id: id, value: h.Grant.Token, at: w.now()})
		default:
			w.violate(P7, "%s by %s of what had ended has made a hold at %s", op, w.short(id), s.name)
		}
	}
	if op == release {
		s.released[id] = true
	}
	if op == release || len(after) > 0 && !after[0].Exclusive() { // after a shared grant, other waiters may fit too
		s.wake()
	}
	return a
}

func has(holders []driver.Holder, h driver.Holder) bool {
	return slices.ContainsFunc(holders, func(o driver.Holder) bool { return o.ID == h.ID && o.Grant.Token == h.Grant.Token })
}

// raised records that the counter was raised to floor for the hold of id. The caller holds mu.
func (s *Server) raised(id string, floor uint64) {
	for i := len(s.grants) - 1; i >= 0; i-- {
		if g := s.grants[i]; g.id == id {
			g.floor = max(g.floor, floor)
			return
		}
	}
}

// wake makes all waiters check the key again. The caller holds mu.
func (s *Server) wake() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// Step moves the server's clock forward by d.
func (s *Server) Step(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.world.tell(s.name, "its clock is set by %v", d)
	s.offset += d
	s.set += d
	s.wake()
}

// correct undoes all calls of Step.
func (s *Server) correct() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.set != 0 {
		s.offset -= s.set
		s.set = 0
		s.wake()
	}
}

// Expire ends the holds at the server before their time. Its counter stays.
func (s *Server) Expire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, h := range s.store.holders(s.clock()) {
		s.world.tell(s.name, "ends the hold of %s early", s.world.short(h.ID))
		_ = s.store.release(h.Claim, s.clock()) // it holds, so the release succeeds
	}
	s.wake()
}

// Freeze stops the server for d. Requests that arrive in that time are executed afterwards.
func (s *Server) Freeze(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.world.tell(s.name, "is frozen for %v", d)
	s.frozen = s.world.now() + d
}

// Snapshot saves the server's state for Restart.
func (s *Server) Snapshot() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.store.keep()
}

// Restart kills the server, and starts it again after d with its last snapshot, or with no data if
// empty is set. This also models a failover to a replica that lacks the master's last writes.
func (s *Server) Restart(d time.Duration, empty bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.down {
		return
	}
	s.down = true
	s.world.tell(s.name, "is killed")
	time.AfterFunc(d, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		from := "its last snapshot"
		if empty {
			s.store.forget()
			from = "nothing"
		}
		s.store.restart()
		s.down = false
		s.world.tell(s.name, "is up again, with %s", from)
		s.wake()
	})
}
