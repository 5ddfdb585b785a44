package world

import (
	"context"
	"slices"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/ballot"
)

// A Mutant selects deliberate bugs, which are injected between pawl's code and the simulated world.
// The zero value has none.
type Mutant struct {
	NoWriteBack          bool // the token is not written back, so node counters stay below it
	UnconditionalConfirm bool // a node confirms although the hold has ended there
	HalfOfGranters       bool // a majority of the nodes that granted confirms, and not of all nodes
	NonGranterAcks       bool // a node that never granted confirms
	RenewRecreates       bool // a renewal recreates a hold that is gone
	ValidityFromReply    bool // a lease's TTL counts from the response, not from the request
	NoncePerClient       bool // all attempts of a client use the same nonce
	WallClock            bool // leases are timed by a clock that sometimes jumps backwards
	NothingExpires       bool // servers keep a claim until it is released
}

// keep returns how long a server keeps a claim that requests ttl.
func (m Mutant) keep(ttl time.Duration) time.Duration {
	if m.NothingExpires {
		return time.Hour
	}
	return ttl
}

// confirmsWrongly reports whether a mutant makes up for a confirmation of c that has failed on x.
// The quorum's code has no such mistake, so the wire tells it a success where the mutant has enough.
func (x *wire) confirmsWrongly(ctx context.Context, c driver.Claim) bool {
	switch m := x.client.world.cfg.Mutant; {
	case m.UnconditionalConfirm:
		return x.raise(ctx, c)
	case m.NonGranterAcks:
		i := slices.IndexFunc(x.client.wires, func(other *wire) bool {
			_, granted := other.server.floor(c.ID)
			return !granted
		})
		return i >= 0 && x.client.wires[i].raise(ctx, c)
	case m.HalfOfGranters:
		granters, acks := 0, 0
		for _, s := range x.client.world.servers {
			if floor, granted := s.floor(c.ID); granted {
				granters++
				if floor >= c.Floor {
					acks++
				}
			}
		}
		return acks >= ballot.Majority(granters)
	}
	return false
}

// raise asks a node to raise its counter to the floor of c, whoever holds.
func (x *wire) raise(ctx context.Context, c driver.Claim) bool {
	return x.exchange(ctx, "raise", c.ID, func(s store, _ time.Time) answer {
		s.(*node).Raise(c.Floor)
		return answer{}
	}).err == nil
}

// floor returns to what the counter was raised for id, and whether the server has granted id.
func (s *Server) floor(id string) (floor uint64, granted bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, g := range s.grants {
		if g.id == id {
			return g.floor, true
		}
	}
	return 0, false
}

// lenient implements the ValidityFromReply mutant. It extends each grant's TTL by the request's
// latency, as if the client counted the TTL from the response. Such a client would not measure round
// trips either, so lenient also cancels out the two round trips that the real client subtracts.
type lenient struct{ driver.Backend }

func (b lenient) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	sent := time.Now()
	g, err := b.Backend.Acquire(ctx, c)
	return b.stretch(g, time.Since(sent)), err
}

func (b lenient) Renew(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	sent := time.Now()
	g, err := b.Backend.Renew(ctx, c)
	return b.stretch(g, time.Since(sent)), err
}

func (lenient) stretch(g driver.Grant, took time.Duration) driver.Grant {
	g.TTL += took + max(0, 2*took-TTL/10)
	return g
}
