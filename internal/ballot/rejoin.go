package ballot

import (
	"cmp"
	"slices"
	"time"
)

// A rejoin writes a held lock to a node that has lost it, or never granted it.
// docs/internals/quorum.md has the rest of the protocol, and defines Q, T(A) and W(A).
//
//  1. While a node lacks the hold, or has a value that is too high to vote, each renewal carries a fresh floor F. F
//     is the nodes' time. If the token is ahead of that, F increases from the token, half as fast as a clock. The
//     token alone is not enough, because each attempt by a waiter raises the counter of a free node. Nodes accept
//     any floor, so the time is that of the lower median clock, and never a token that the client has seen.
//  2. When Q nodes have voted for that renewal, F is stored. From then on, values up to F vote. The client sends a
//     rejoin with F to each node that lacks the hold.
//  3. The node checks the deadline, its explicit quarantine and its evictions, as for an acquire. It rejects the
//     rejoin if the key is held, or if it has a force-release notice for the nonce. It also rejects it if its
//     counter, or its quarantine floor, has reached F. Otherwise it sets the counter to F, and writes the same
//     nonce with its previous value, or else with the token.
//  4. The rejoin is over at its deadline, because a duplicate may succeed even after a rejection. It is over
//     immediately if it could not be sent, or if it has succeeded, because the counter F then rejects all
//     duplicates. Only a renewal that begins after that gets the node's vote. If the outcome is unknown, the
//     renewal first looks for the hold.
//
// No renewal succeeds after a later grant. Let B be a lease with a higher token than A. We show that each floor
// that A stores is below T(B), without using a clock. That is true of the first, T(A). Assume that it is true of
// all floors so far, and let Q nodes vote for a renewal with the floor F. One of them, n, is in W(B). Suppose that
// A's hold at n came after B's, when the counter was at least T(B). It can't be from a rejoin, because the rejoin's
// floor was below T(B), so it is a late grant. But then its value is above T(B), so above all stored floors, and it
// does not vote. Hence A's hold came first, B's grant at n was above F, and F < T(B). That also shows that n voted
// before it granted B, so no renewal that begins after B's grant can succeed.
//
// A release is final. A node can't tell a release from an expiry, so the client must order its requests. It sends
// no rejoin after the hold has ended, and it releases a node only when that node's last rejoin is over. If the
// process exits before that, a minority may keep the hold for a TTL. Another process knows nothing of these
// rejoins, so a period, a shared server's claim and a resumed lease send no rejoin, and Detach waits until the last
// one is over. A private server creates its handle at the grant. That handle stays valid, because the old value is
// restored, and because it says "unknown" for a node that has not granted.
//
// A forced release is final. It succeeds when Q nodes have removed the hold. Each of them keeps a notice, and
// rejects a rejoin. A node that loses the notice in a restart is kept from voting only by an explicit quarantine.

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
