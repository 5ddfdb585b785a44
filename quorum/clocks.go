package quorum

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"
)

// A consensus is what the nodes' clocks say together.
type consensus struct {
	ahead time.Duration // of the clock that Backend.now reads: the middle of them
	lower time.Duration // the other middle if their number is even, else the same
	known int           // nodes whose clock is known
}

func (b *Backend) clocks() consensus {
	var room [16]time.Duration
	known := room[:0]
	for _, s := range b.seats {
		s.mu.Lock()
		lo, hi, ok := s.clock.Ahead()
		s.mu.Unlock()
		if ok {
			known = append(known, lo+(hi-lo)/2)
		}
	}
	if len(known) == 0 {
		return consensus{}
	}
	slices.Sort(known)
	return consensus{known[len(known)/2], known[(len(known)-1)/2], len(known)}
}

// time returns the time as the nodes have it, which is ours until one has
// answered.
func (b *Backend) time(c consensus) time.Time {
	if c.known == 0 {
		return time.Now()
	}
	return time.Unix(0, int64(b.now()+c.ahead))
}

// maxSkew is how far the clock of a node may be from the middle of all clocks. A node that
// is further away does not vote for new locks.
const maxSkew = 500 * time.Millisecond

// skewed reports whether the node's clock is too far from the others'. It takes
// a majority to tell who is wrong; if two halves disagree, either may be.
func (s *seat) skewed(c consensus) bool {
	s.mu.Lock()
	lo, hi, ok := s.clock.Ahead()
	s.mu.Unlock()
	return ok && c.known >= s.quorum.majority() && max(lo-c.lower, c.ahead-hi) > cmp.Or(s.quorum.opts.MaxSkew, maxSkew)
}

// apart is why an attempt is given up that trusted a wrong clock.
const apart = "the nodes' clocks are too far apart"

// trusted reports whether a majority stands for the token without the nodes whose
// clocks are too far off. The first who answer a new client grant before anybody can
// tell, and one whose clock was set ahead has ended the leases of others early.
func (h *attempt) trusted() bool {
	b := h.quorum
	c := b.clocks()
	h.mu.Lock()
	defer h.mu.Unlock()
	sound := 0
	for i, s := range b.seats {
		switch {
		case !h.attempt.Backs(i):
		case s.skewed(c):
			h.errs[i] = errBarred
		default:
			sound++
		}
	}
	return sound >= b.majority()
}

// misjudged reports whether another attempt may count a node that had no vote for its clock.
// Clocks that were unknown when h began may show that the node is right, so misjudged waits
// for them until the deadline of l.
func (h *attempt) misjudged(ctx context.Context, l call) bool {
	b := h.quorum
	h.mu.Lock()
	barred := h.barred
	h.mu.Unlock()
	if !barred || h.known == len(b.seats) {
		return false
	}
	_ = h.wait(ctx, time.Until(l.deadline), h.attempt.AllAnswered)
	return b.clocks().known > h.known
}

// steps are the clocks that were set not long ago.
type steps struct {
	mu     sync.Mutex
	recent []step // guarded by mu
}

type step struct {
	seat *seat
	at   time.Duration
	by   time.Duration
}

// Clocks of different machines are not set by the same time at the same moment.
const (
	sameMoment = 10 * time.Second
	sameStep   = 250 * time.Millisecond
)

// note records that the clock of s was set. If the clocks of a majority were set by the
// same amount, our own clock has stood still, because the machine was suspended. Then
// leases of that time are lost, and the nodes are as good as before.
func (x *steps) note(b *Backend, s *seat, at, by time.Duration) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.recent = slices.DeleteFunc(x.recent, func(o step) bool { return o.seat == s || at-o.at > sameMoment })
	x.recent = append(x.recent, step{s, at, by})
	var alike []*seat
	for _, o := range x.recent {
		if (o.by - by).Abs() <= sameStep {
			alike = append(alike, o.seat)
		}
	}
	if len(alike) < b.majority() {
		return
	}
	for _, s := range alike {
		s.mu.Lock()
		s.clock.Pardon()
		s.mu.Unlock()
	}
}
