package quorum

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"
)

// A medianClock is the median of the nodes' clocks, as an offset from Backend.now. An even number of
// clocks has two middle values, and a medianClock keeps both. For an odd number they are equal.
type medianClock struct {
	ahead time.Duration // the higher middle value
	lower time.Duration // the lower middle value
	known int           // the number of nodes that have a clock estimate
}

func (b *Backend) clocks() medianClock {
	var room [16]time.Duration
	known := room[:0]
	for _, s := range b.nodes {
		s.mu.Lock()
		lo, hi, ok := s.clock.Ahead()
		s.mu.Unlock()
		if ok {
			known = append(known, lo+(hi-lo)/2)
		}
	}
	if len(known) == 0 {
		return medianClock{}
	}
	slices.Sort(known)
	return medianClock{known[len(known)/2], known[(len(known)-1)/2], len(known)}
}

// time returns the nodes' median time, or the local time if no node has responded yet.
func (b *Backend) time(c medianClock) time.Time {
	if c.known == 0 {
		return time.Now()
	}
	return time.Unix(0, int64(b.now()+c.ahead))
}

// maxSkew is how far a node's clock may be from the median of all nodes' clocks. A node that is
// further away does not vote for new locks.
const maxSkew = 500 * time.Millisecond

// skewed reports whether the node's clock is too far from the median. It reports false until a
// majority of the clocks is known. If the clocks form two equal groups that disagree, both count as
// skewed, because either may be wrong.
func (s *nodeState) skewed(c medianClock) bool {
	s.mu.Lock()
	lo, hi, ok := s.clock.Ahead()
	s.mu.Unlock()
	return ok && c.known >= s.quorum.majority() && max(lo-c.lower, c.ahead-hi) > cmp.Or(s.quorum.opts.MaxSkew, maxSkew)
}

// reasonClockSkew is the failure reason of an attempt whose majority depended on a node with a skewed
// clock.
const reasonClockSkew = "the nodes' clocks are too far apart"

// trusted reports whether the attempt still has a majority without the nodes whose clocks are
// skewed. Their votes are unsafe, because a node whose clock was set forward may have expired
// another client's lease early.
//
// Each vote is checked for skew when it arrives, but a new client does not yet know enough clocks
// for that. trusted therefore repeats the check after the attempt has won.
func (h *attempt) trusted() bool {
	b := h.quorum
	c := b.clocks()
	h.mu.Lock()
	defer h.mu.Unlock()
	sound := 0
	for i, s := range b.nodes {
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

// misjudged reports whether h may have discarded a vote wrongly, so that a retry might succeed. A
// node's vote is discarded if its clock is too far from the median of the known clocks. If some
// clocks were unknown when h began, that median may have been wrong. misjudged waits for the
// remaining responses, until the deadline of l, and returns true if more clocks are known now.
func (h *attempt) misjudged(ctx context.Context, l call) bool {
	b := h.quorum
	h.mu.Lock()
	barred := h.barred
	h.mu.Unlock()
	if !barred || h.clocksKnown == len(b.nodes) {
		return false
	}
	_ = h.wait(ctx, time.Until(l.deadline), h.attempt.AllAnswered)
	return b.clocks().known > h.clocksKnown
}

// steps records the recent jumps of the nodes' clocks.
type steps struct {
	mu     sync.Mutex
	recent []step // guarded by mu
}

type step struct {
	node *nodeState
	at   time.Duration
	by   time.Duration
}

// Clock steps that occur within sameMoment, and differ by at most sameStep, are assumed to have a
// common cause: independent machines don't step their clocks by the same amount at the same time.
const (
	sameMoment = 10 * time.Second
	sameStep   = 250 * time.Millisecond
)

// note records that the clock of s has jumped. If a majority of the clocks jumped by the same
// amount, it was really our own clock that stopped, because this machine was suspended. Our leases
// from that time are lost, but the nodes are healthy, so they may vote again.
func (x *steps) note(b *Backend, s *nodeState, at, by time.Duration) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.recent = slices.DeleteFunc(x.recent, func(o step) bool { return o.node == s || at-o.at > sameMoment })
	x.recent = append(x.recent, step{s, at, by})
	var alike []*nodeState
	for _, o := range x.recent {
		if (o.by - by).Abs() <= sameStep {
			alike = append(alike, o.node)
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
