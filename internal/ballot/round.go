package ballot

import "time"

// A Round collects the nodes' votes on one renewal, or on the release, of an elected attempt.
type Round struct {
	attempt   *Attempt
	votes     []Verdict // by node: Yes, Gone or Unknown; Silent until the node responds
	release   bool
	impatient bool
	began     time.Duration // when the round started; set only for a renewal

	rejoinFloor   uint64 // the Floor of the Rejoin requests that follow this renewal; 0 if none follow
	rejoinTimeout time.Duration
}

// A Result is the outcome of a [Round], given the votes so far.
type Result uint8

const (
	Pending Result = iota
	Carried        // the renewal or release succeeded
	Denied         // too few nodes still have the claim to form a majority
	Failed         // neither Carried nor Denied, and no outstanding response can change that
)

// Result returns the round's outcome so far. It is final unless it is Pending.
func (r *Round) Result() Result {
	minority := len(r.votes) - Majority(len(r.votes))
	var yes, gone, silent int
	for _, v := range r.votes {
		switch v {
		case Yes:
			yes++
		case Gone:
			gone++
		case Silent:
			silent++
		}
	}
	switch {
	case gone > minority:
		return Denied
	case r.release && r.attempt.Left() <= minority && (gone+silent <= minority || r.impatient && yes > 0):
		return Carried // the claim remains on too few nodes to block another client's majority
	case r.release && silent == 0 && !r.attempt.undecided():
		return Failed
	case r.release:
		return Pending
	case yes > minority:
		return Carried
	case yes+silent <= minority && gone+silent <= minority:
		return Failed
	}
	return Pending
}

// Impatient makes a release stop waiting for slow nodes, provided that at least one node has
// confirmed that it still had the claim. Otherwise the slow nodes' responses are needed to tell
// whether the lock had been lost.
func (r *Round) Impatient() { r.impatient = true }

// Open reports whether any node has yet to respond in this round.
func (r *Round) Open() bool {
	for _, v := range r.votes {
		if v == Silent {
			return true
		}
	}
	return false
}

// Votes returns the votes, by node.
func (r *Round) Votes() []Verdict { return r.votes }

// Renew starts a renewal round, which raises the nodes' counters to the token, or to floor if that
// is higher. If it is unknown whether a node has the claim (Doubt), a Find request checks that
// first. A node whose acquire is still in flight gets the renewal after it responds. A node that
// never granted counts as having lost the claim.
func (a *Attempt) Renew(floor uint64, now time.Duration) (*Round, []Request) {
	r := &Round{attempt: a, votes: make([]Verdict, len(a.seats)), began: now}
	var requests []Request
	for i := range a.seats {
		switch s := &a.seats[i]; {
		case a.phase != Elected || s.state == Never:
			r.votes[i] = Gone
		case s.state == Asked:
			if s.renew.Round != nil {
				s.renew.Round.votes[i] = Unknown
			}
			s.renew = Request{Node: i, Op: Renew, Floor: max(a.token, floor), Round: r}
		case s.state == Doubt:
			requests = append(requests, Request{Node: i, Op: Find, Floor: max(a.token, floor), At: now, Round: r})
		default:
			requests = append(requests, Request{Node: i, Op: Renew, Value: s.value, Floor: max(a.token, floor), At: now, Round: r})
		}
	}
	return r, requests
}

// Renewed records a node's response to the round's renewal.
//
// A node that granted a value above highestVote keeps its claim, but has no vote. Our acquire may
// have reached that node late, after another client had acquired and released the lock, so its
// claim does not prove that we held the lock throughout. With this rule, no renewal succeeds once
// another attempt has been elected, whatever the clocks do.
func (r *Round) Renewed(node int, ans Answer, now time.Duration) []Request {
	a := r.attempt
	switch s := &a.seats[node]; {
	case s.rejoinMayFollow(r.began):
		r.votes[node] = Unknown
	case ans.Verdict == Gone:
		s.state = Never // record this even if the response is very late: a node that has lost the claim gets it back only through a rejoin
		r.votes[node] = Gone
	case ans.Verdict == Yes && (ans.Barred || max(s.value, ans.Value) > a.highestVote()):
		r.votes[node] = Gone
	case ans.Verdict == Yes:
		r.votes[node] = Yes
	default:
		r.votes[node] = Unknown
	}
	switch result := r.Result(); {
	case result == Carried:
		a.resumed = false
		return r.rejoin(now)
	case result == Denied && a.phase == Elected && a.resumed:
		// The first renewal of a resumed attempt has failed. Send no releases: the cause may be wrong
		// values given to Resume, in which case another process may still be using the lock.
		a.phase, a.outcome = Ended, Lost
	case result == Denied && a.phase == Elected:
		return a.end(Lost, now)
	}
	return nil
}

// Found records a node's response to a Find. If the node has the claim, it returns a renewal for
// it.
func (r *Round) Found(node int, ans Answer, req Request, now time.Duration) []Request {
	a := r.attempt
	s := &a.seats[node]
	switch {
	case ans.Verdict == Yes && a.phase == Ended:
		r.votes[node] = Unknown
		return nil // the attempt has ended and is being released, so don't renew it
	case ans.Verdict == Yes && s.state != Never && !s.rejoinMayFollow(r.began):
		s.state, s.value = Ours, ans.Value
		return []Request{{Node: node, Op: Renew, Value: s.value, Floor: req.Floor, At: now, Round: r}}
	case ans.Verdict == Gone && (a.notAfter == 0 || r.began > a.notAfter+settling): // notAfter is 0 in a resumed attempt
		return r.Renewed(node, ans, now) // the acquire's deadline has passed, so the node can't grant it later
	}
	r.votes[node] = Unknown
	return nil
}

// Release ends the attempt. The round is Carried once the claim remains on too few nodes to block
// another client's majority, and Denied if the lock had already been lost. Another call to Release
// retries on the nodes that have not confirmed.
func (a *Attempt) Release(now time.Duration) (*Round, []Request) {
	if a.release == nil {
		a.release = &Round{attempt: a, votes: make([]Verdict, len(a.seats)), release: true}
		for i := range a.seats {
			switch a.seats[i].state {
			case Never:
				a.release.votes[i] = Gone
			case Ours:
			default:
				a.release.votes[i] = Unknown // the node is not known to have granted the claim, so its response can't prove that we still held the lock
			}
		}
	}
	if a.phase != Ended {
		a.phase, a.outcome = Ended, Abandoned
	}
	for i := range a.seats {
		if s := &a.seats[i]; s.state == Ours && a.release.votes[i] != Yes {
			s.freeing, a.release.votes[i] = false, Silent
		}
	}
	return a.release, a.withdraw(now)
}

// undecided reports whether a response that could change the release's result is still outstanding.
// That is the response to an acquire, or to the first release sent to a node that may have the
// claim.
func (a *Attempt) undecided() bool {
	for i := range a.seats {
		if s := &a.seats[i]; s.state == Asked || s.state != Never && s.pending {
			return true
		}
	}
	return false
}

// Released records a node's response to a release. If the node did not confirm, the caller must
// retry until it does, or until the claim has expired.
func (a *Attempt) Released(node int, ans Answer) {
	s := &a.seats[node]
	s.pending = false
	vote := Unknown
	switch ans.Verdict {
	case Yes, Gone:
		vote = ans.Verdict
		if s.state != Ours && vote == Yes {
			vote = Unknown
		}
		s.freed = s.freed || vote == Yes
		if s.state != Asked {
			s.state = Never
		}
	}
	if a.release != nil && a.release.votes[node] == Silent {
		a.release.votes[node] = vote
	}
}

// Kept reports whether a majority of the nodes has confirmed the release. A release with a minimum
// hold needs that if the hold is longer than the claim's remaining TTL, because the other nodes
// free the key when that TTL expires.
func (a *Attempt) Kept() bool {
	freed := 0
	for i := range a.seats {
		if a.seats[i].freed {
			freed++
		}
	}
	return freed >= Majority(len(a.seats))
}

// Expire records that any claim that the attempt had on the node has expired.
func (a *Attempt) Expire(node int) { a.seats[node].state = Never }
