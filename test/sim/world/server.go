package world

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
)

// Key is the one that all clients want.
const Key = "key"

// A Server has a store of the key, and may forget it.
type Server struct {
	world *World
	name  string
	rate  float64 // of its clock, how much too fast

	mu      sync.Mutex
	store   store         // guarded by mu
	offset  time.Duration // of its clock from the true time; guarded by mu
	set     time.Duration // how much of that was set; guarded by mu
	down    bool          // guarded by mu
	frozen  time.Duration // until when it does nothing; guarded by mu
	changed chan struct{} // closed and replaced when there may be room; guarded by mu
	grants  []*grant      // in order; guarded by mu

	released map[string]bool // the IDs whose release has come; guarded by mu
}

// A store is what a server keeps of the key. It reads no clock.
type store interface {
	acquire(c driver.Claim, notAfter, now time.Time) (driver.Grant, error)
	renew(c driver.Claim, now time.Time) (driver.Grant, error)
	release(c driver.Claim, now time.Time) error
	holders(now time.Time) []driver.Holder
	ready(c driver.Claim, now time.Time) bool
	keep()    // a snapshot, for restart
	forget()  // the snapshot
	restart() // from the snapshot, empty without one
}

// A grant is one that a server has given: what it stands for.
type grant struct {
	id    string
	value uint64
	floor uint64 // to which the counter was raised while it was held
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

// time returns what the server's clock shows.
func (s *Server) time() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.clock()
}

// clock is time with mu held.
func (s *Server) clock() time.Time {
	now := s.world.now()
	t := now + s.offset + time.Duration(float64(now)*s.rate)
	if s.world.cfg.Faults.NoWall {
		return time.Unix(100, 0).Add(t) // so far behind that no client's candidate is believed
	}
	return s.world.at(t)
}

// An answer is what a server says.
type answer struct {
	grant driver.Grant
	state driver.State
	err   error
	now   time.Time // the server's clock
}

// carryOut does what a request asks for, and sees to it that nothing is touched
// that the request is not about. mu is held.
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
	if op == release || len(after) > 0 && !after[0].Exclusive() { // a share leaves room for more
		s.wake()
	}
	return a
}

func has(holders []driver.Holder, h driver.Holder) bool {
	return slices.ContainsFunc(holders, func(o driver.Holder) bool { return o.ID == h.ID && o.Grant.Token == h.Grant.Token })
}

// raised notes that the counter was raised to floor for the hold of id. mu is
// held.
func (s *Server) raised(id string, floor uint64) {
	for i := len(s.grants) - 1; i >= 0; i-- {
		if g := s.grants[i]; g.id == id {
			g.floor = max(g.floor, floor)
			return
		}
	}
}

// wake tells those who wait to look again. mu is held.
func (s *Server) wake() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// Step sets the clock ahead by d.
func (s *Server) Step(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.world.tell(s.name, "its clock is set by %v", d)
	s.offset += d
	s.set += d
	s.wake()
}

// correct sets a clock right that was set.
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

// Freeze stops the server for d: what comes meanwhile is carried out later.
func (s *Server) Freeze(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.world.tell(s.name, "is frozen for %v", d)
	s.frozen = s.world.now() + d
}

// Snapshot keeps what the server knows, for a Restart.
func (s *Server) Snapshot() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.store.keep()
}

// Restart kills the server, which is up again after d. It has its last snapshot, or
// nothing if empty is set. A replica that takes over without the last writes of its
// master is in the same state.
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
