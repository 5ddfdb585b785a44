package ballot

import (
	"cmp"
	"slices"
	"time"
)

// A rejoin gives the hold back to a node that has lost it, or has never had it.
// docs/internals/quorum.md has the rule, and proves that it is safe.

// AllowRejoins says that the nodes know [Rejoin], and that only this process can release the
// hold. A node can't tell a release from an expiry, so a rejoin would undo the release of another process.
func (a *Attempt) AllowRejoins() { a.rejoins = true }

// MayRejoin reports whether a node that has nothing of the attempt may get the hold later.
func (a *Attempt) MayRejoin() bool { return a.rejoins && !a.shared && a.phase == Elected }

// Incomplete reports whether [Attempt.RenewAndRejoin] may win the vote of another node.
func (a *Attempt) Incomplete() bool {
	return a.MayRejoin() && slices.ContainsFunc(a.seats, func(s seat) bool {
		return s.state == Never || s.state == Doubt || s.value > a.highestVote()
	})
}

// highestVote returns the highest value with which a node votes for a renewal. The token of each
// later winner is above it.
func (a *Attempt) highestVote() uint64 { return max(a.token, a.storedFloor) }

// RenewAndRejoin is [Attempt.Renew], and also raises the counters to clock, the time of the
// nodes in microseconds. After a majority has done that, the round asks each node without the
// hold to take it within timeout.
func (a *Attempt) RenewAndRejoin(floor, clock uint64, timeout, now time.Duration) (*Round, []Request) {
	// The token may be ahead of the clock. Then the floor rises half as fast as a clock. So it
	// outruns the attempts of waiters, and the clock still catches up.
	fresh := max(clock, a.token+uint64((now-a.sent).Microseconds()/2))
	r, requests := a.Renew(max(floor, fresh), now)
	r.rejoinFloor, r.rejoinTimeout = fresh, timeout
	return r, requests
}

// rejoin returns the rejoins of a round that a majority has carried.
func (r *Round) rejoin(now time.Duration) []Request {
	a := r.attempt
	a.storedFloor = max(a.storedFloor, r.rejoinFloor)
	if !a.MayRejoin() {
		return nil
	}
	var requests []Request
	for i := range a.seats {
		s := &a.seats[i]
		value := cmp.Or(s.value, a.token) // a handle may name the old value
		if s.state != Never || value > r.rejoinFloor {
			continue
		}
		notAfter := now + r.rejoinTimeout
		s.state, s.rejoinEnds = Doubt, notAfter+settling
		requests = append(requests, Request{Node: i, Op: Rejoin, Value: value, Floor: r.rejoinFloor, At: now, NotAfter: notAfter})
	}
	return requests
}

// Rejoined takes a node's answer to the rejoin req. That is never a vote. After a success the counter
// is at the floor, so the node refuses all further copies. After a refusal another copy may
// still succeed, so the node stays in Doubt.
func (a *Attempt) Rejoined(req Request, ans Answer, now time.Duration) []Request {
	s := &a.seats[req.Node]
	switch {
	case now > req.NotAfter: // a renewal may know more by now
		return nil
	case ans.Unsent:
		s.state = Never
	case ans.Verdict == Yes:
		s.state, s.value = Ours, req.Value
	default:
		return nil
	}
	s.rejoinEnds = now + 1 // a coarse clock may show now for an earlier request too
	if !s.freeing {
		return nil
	}
	s.freeing = false // its release need not wait any longer
	return a.withdraw(now)
}

// rejoinMayFollow reports whether the node may carry out a rejoin after a request that was sent
// at that time. The answer to such a request does not tell what the node has now.
func (s *seat) rejoinMayFollow(sent time.Duration) bool { return sent < s.rejoinEnds }

// RejoinsEnd returns the time from which no node carries out a rejoin that was sent so far.
func (a *Attempt) RejoinsEnd() (end time.Duration) {
	for i := range a.seats {
		end = max(end, a.seats[i].rejoinEnds)
	}
	return end
}
