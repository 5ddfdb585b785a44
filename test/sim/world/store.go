package world

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/ballot"
	"github.com/pawlock/pawl/internal/rule"
	"github.com/pawlock/pawl/test/sim"
)

// A node is the store of one server in a quorum. It wraps the model that package sim tests against
// real servers.
type node struct {
	*sim.Model
	silent bool                 // its responses omit the server's time
	since  map[string]time.Time // the time of each grant, by claim ID
}

func newNode(w *World, number int, luck luck) store {
	n := &node{Model: sim.NewModel(!w.cfg.Faults.Unguarded), silent: w.cfg.Faults.NoWall, since: make(map[string]time.Time)}
	m := w.cfg.Mutant
	n.Plant(sim.Mutant{RenewRecreates: m.RenewRecreates, NoncePerClient: m.NoncePerClient})
	if w.cfg.Faults.NoWall { // start the nodes with different counters
		ahead := luck.Uint64N(50)
		if w.cfg.Counters != nil {
			ahead = w.cfg.Counters[number]
		}
		o := sim.Operation{Nonce: "of before", TTL: TTL, Floor: 98_000_001 + ahead}
		n.Do(o, time.Unix(99, 0))
		o.Op = ballot.Release
		n.Do(o, time.Unix(99, 0))
	}
	return n
}

func (n *node) acquire(c driver.Claim, notAfter, now time.Time) (driver.Grant, error) {
	r := n.Do(sim.Operation{Op: ballot.Acquire, Nonce: c.ID, TTL: c.TTL, Floor: c.Floor, NotAfter: notAfter}, now)
	if _, ok := n.since[c.ID]; !ok && r.Code == sim.Done {
		n.since[c.ID] = now
	}
	return n.reply(c, r, now)
}

func (n *node) renew(c driver.Claim, now time.Time) (driver.Grant, error) {
	return n.reply(c, n.Do(sim.Operation{Op: ballot.Renew, Nonce: c.ID, TTL: c.TTL, Value: c.Grant.Token, Floor: c.Floor}, now), now)
}

func (n *node) rejoin(c driver.Claim, notAfter, now time.Time) (driver.Grant, error) {
	return n.reply(c, n.Do(sim.Operation{Op: ballot.Rejoin, Nonce: c.ID, TTL: c.TTL, Value: c.Grant.Token, Floor: c.Floor, NotAfter: notAfter}, now), now)
}

func (n *node) release(c driver.Claim, now time.Time) error {
	_, err := n.reply(c, n.Do(sim.Operation{Op: ballot.Release, Nonce: c.ID, Value: c.Grant.Token}, now), now)
	return err
}

// reply converts the model's reply to the results of a driver.Backend call.
func (n *node) reply(c driver.Claim, r sim.Reply, now time.Time) (driver.Grant, error) {
	if n.silent {
		now = time.Time{}
	}
	switch r.Code {
	case sim.Done:
		return driver.Grant{Token: r.Value, Block: 1, TTL: c.TTL, Holder: c.ID, Now: now}, nil
	case sim.Busy:
		h := n.holders(time.UnixMicro(r.Now))[0]
		return driver.Grant{}, &driver.HeldError{Left: h.Left, Last: r.Last, Now: now, Holder: h}
	case sim.NotYours:
		return driver.Grant{}, &driver.LostError{Reason: driver.Expired}
	}
	return driver.Grant{}, fmt.Errorf("%w: %v", driver.ErrRefused, r.Code)
}

func (n *node) holders(now time.Time) []driver.Holder {
	id, value, _ := n.Holder(now)
	if id == "" {
		return nil
	}
	until, _ := n.Ends()
	var h driver.Holder
	h.Key, h.ID, h.Weight, h.Capacity = Key, id, 1, 1
	h.Held, h.Left, h.Age = true, until.Sub(now), now.Sub(n.since[id])
	h.Grant = driver.Grant{Token: value, Block: 1, Holder: id}
	return []driver.Holder{h}
}

func (n *node) ready(c driver.Claim, now time.Time) bool {
	id, _, _ := n.Holder(now)
	return id == "" || id == c.ID
}

func (n *node) keep()    { n.Snapshot() }
func (n *node) forget()  { n.Forget() }
func (n *node) restart() { n.Restart() }

// A single is the store of a standalone server, such as one Redis. It applies the rules of rule.Line
// on a clock that may jump. In a failover, its snapshot represents the replica's state.
type single struct {
	rule.Line
	epoch     time.Time
	snapshot  rule.Line
	recreates bool
}

func newSingle(w *World) store {
	return &single{epoch: w.start.Add(-time.Hour), recreates: w.cfg.Mutant.RenewRecreates}
}

func (s *single) instant(now time.Time) rule.Instant {
	return rule.Instant{Clock: now.Sub(s.epoch), Wall: now}
}

func (s *single) acquire(c driver.Claim, notAfter, now time.Time) (driver.Grant, error) {
	if now.After(notAfter) {
		return driver.Grant{}, fmt.Errorf("%w: late", driver.ErrRefused)
	}
	return s.Acquire(c, s.instant(now))
}

func (s *single) renew(c driver.Claim, now time.Time) (driver.Grant, error) {
	g, err := s.Renew(c, s.instant(now))
	if s.recreates && errors.Is(err, driver.ErrLost) && len(s.holders(now)) == 0 {
		s.Entries = append(s.Entries, rule.Entry{Claim: c, Held: true, Expires: s.instant(now).Clock + c.TTL})
		return c.Grant, nil
	}
	return g, err
}

func (s *single) release(c driver.Claim, now time.Time) error { return s.Release(c, s.instant(now)) }

func (s *single) holders(now time.Time) []driver.Holder {
	all := s.Inspect(driver.Unlimited, s.instant(now))
	return all.Holders[:len(all.Holders)-all.Waiting] // holders come before waiters
}

func (s *single) ready(c driver.Claim, now time.Time) bool { return s.Ready(c, s.instant(now)) }

func (s *single) keep() {
	s.snapshot = s.Line
	s.snapshot.Entries = slices.Clone(s.Entries)
}

func (s *single) forget() { s.snapshot = rule.Line{} }

func (s *single) restart() {
	s.Line = s.snapshot
	s.Entries = slices.Clone(s.snapshot.Entries)
}
