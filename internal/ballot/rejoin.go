package ballot

import (
	"cmp"
	"slices"
	"time"
)

// A rejoin writes a held lock to a node that has lost it, or never granted it.
// docs/internals/quorum.md states the rule, and proves that it is safe.

// AllowRejoins enables rejoins. Call it only if all nodes support [Rejoin], and only this process
// can release the lock. A node can't tell a release from an expiry, so a rejoin would undo a
// release by another process.
func (a *Attempt) AllowRejoins() { a.rejoins = true }

// MayRejoin reports whether a node that lacks the claim may still get it through a rejoin.
func (a *Attempt) MayRejoin() bool { return a.rejoins && !a.shared && a.phase == Elected }

// Incomplete reports whether the next renewal should use [Attempt.RenewAndRejoin] to gain another
// vote. That needs rejoins to be allowed, and a node that can't vote now.
func (a *Attempt) Incomplete() bool {
	return a.MayRejoin() && slices.ContainsFunc(a.nodes, func(s nodeState) bool {
		mayLackClaim := s.state == Never || s.state == Doubt
		return mayLackClaim || s.value > a.highestVote()
	})
}

// highestVote returns the highest token that a node may have granted to this attempt, and still
// vote in its renewals. Every later holder of the key gets a token above this limit. A node that
// granted us a token up to the limit therefore did so before any later holder had the key. A node
// that granted a higher one may have done so afterwards, so it can't vouch that we held the lock
// throughout.
func (a *Attempt) highestVote() uint64 { return max(a.token, a.storedFloor) }

// RenewAndRejoin is like [Attempt.Renew], but also raises the nodes' token counters to at least
// their current time, which the argument clock gives in microseconds. Once a majority has renewed,
// the round sends a Rejoin, with the given timeout, to each node that lacks the claim.
func (a *Attempt) RenewAndRejoin(floor, clock uint64, timeout, now time.Duration) (*Round, []Request) {
	// Choose the floor, the value to which the nodes raise their token counters. A node accepts a
	// rejoin only if the floor is above its counter. The current time is normally high enough, but
	// not if the key's tokens are ahead of the clock. In that case use our token, plus one for every
	// two microseconds since the attempt began. This grows faster than waiters' attempts raise the
	// counters, but slower than the clock, so the clock eventually catches up.
	fresh := max(clock, a.token+uint64((now-a.sent).Microseconds()/2))
	r, requests := a.Renew(max(floor, fresh), now)
	r.rejoinFloor, r.rejoinTimeout = fresh, timeout
	return r, requests
}

// rejoin returns the Rejoin requests to send once a majority has renewed in this round.
func (r *Round) rejoin(now time.Duration) []Request {
	a := r.attempt
	a.storedFloor = max(a.storedFloor, r.rejoinFloor)
	if !a.MayRejoin() {
		return nil
	}
	var requests []Request
	for i := range a.nodes {
		s := &a.nodes[i]
		value := cmp.Or(s.value, a.token) // if the node granted us a token before, restore that one, because a handle may still refer to it
		switch {
		case s.state != Never, // the node has the claim, or may have it
			value > r.rejoinFloor: // no majority has stored a floor that covers this token; the floor is 0 in a plain renewal
			continue
		}

		notAfter := now + r.rejoinTimeout
		s.state = Doubt
		s.rejoinEnds = notAfter + clockError
		requests = append(requests, Request{Node: i, Op: Rejoin, Value: value, Floor: r.rejoinFloor, At: now, NotAfter: notAfter})
	}
	return requests
}

// Rejoined records a node's response to the rejoin req. That response never counts as a vote.
func (a *Attempt) Rejoined(req Request, ans Answer, now time.Duration) []Request {
	s := &a.nodes[req.Node]
	switch {
	case now > req.NotAfter: // ignore a late response: a renewal may have reported a newer state
		return nil
	case ans.Unsent:
		s.state = Never
	case ans.Verdict == Yes: // the node's counter is now at the floor, so it rejects a duplicate of the request
		s.state = Ours
		s.value = req.Value
	default: // a duplicate of the request may still succeed, so the node stays in Doubt
		return nil
	}

	// The node's state is now known, so responses to requests that were sent before this moment are
	// outdated (see rejoinMayFollow). The extra nanosecond covers requests with this same timestamp.
	s.rejoinEnds = now + 1
	if !s.releaseDue {
		return nil
	}
	// The node's release was postponed until the rejoin's deadline, so that the rejoin could not undo
	// it. The rejoin is now finished, so let withdraw send the release immediately.
	s.releaseDue = false
	return a.withdraw(now)
}

// rejoinMayFollow reports whether the node may execute a rejoin after a request that was sent at
// the given time. The response to such a request may not reflect the node's current state.
func (s *nodeState) rejoinMayFollow(sent time.Duration) bool { return sent < s.rejoinEnds }

// RejoinsEnd returns the time from which none of the rejoins sent so far can take effect.
func (a *Attempt) RejoinsEnd() (end time.Duration) {
	for i := range a.nodes {
		end = max(end, a.nodes[i].rejoinEnds)
	}
	return end
}
