package ballot

import "time"

// A Round is a renewal or the release of an attempt that was elected: the votes
// of its nodes.
type Round struct {
	attempt   *Attempt
	votes     []Verdict // Yes, Gone, Unknown; Silent if it is to come
	release   bool
	impatient bool
	began     time.Duration // of a renewal

	rejoinFloor   uint64 // 0 if the round sends no rejoins
	rejoinTimeout time.Duration
}

// A Result is how the votes of a [Round] stand.
type Result uint8

const (
	Pending Result = iota
	Carried        // a majority did it
	Denied         // so many don't have the hold that no majority is left
	Failed         // neither, and nobody is left to answer
)

// Result returns how the votes stand. It is final unless Pending.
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
		return Carried // a leftover claim keeps nobody from a majority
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

// Impatient tells a release that the silent nodes are not worth waiting for, if another one
// still had the hold. If none had it, the silent ones decide whether it had been lost.
func (r *Round) Impatient() { r.impatient = true }

// Open reports whether an answer is still to come.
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

// Renew starts a renewal of the hold, and raises the counters to floor if that is above
// the token. A node in Doubt is asked first what it has. A node that has not answered yet
// is asked after its answer. A node that never granted counts as one that has lost the
// hold.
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

// Renewed takes a node's answer to a renewal of the round. If a node has granted a higher
// number than highestVote, it keeps its claim, but has no vote. It may have granted late,
// after another client had the lock and released it. So after another election no renewal
// succeeds, whatever the clocks do.
func (r *Round) Renewed(node int, ans Answer, now time.Duration) []Request {
	a := r.attempt
	switch s := &a.seats[node]; {
	case s.rejoinMayFollow(r.began):
		r.votes[node] = Unknown
	case ans.Verdict == Gone:
		s.state = Never // also if the round is long over: only a rejoin brings the hold back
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
		// A caller with wrong values must not end a hold that others still use.
		a.phase, a.outcome = Ended, Lost
	case result == Denied && a.phase == Elected:
		return a.end(Lost, now)
	}
	return nil
}

// Found takes the answer of a node that was asked what it has.
func (r *Round) Found(node int, ans Answer, req Request, now time.Duration) []Request {
	a := r.attempt
	s := &a.seats[node]
	switch {
	case ans.Verdict == Yes && a.phase == Ended:
		r.votes[node] = Unknown
		return nil // it is being released
	case ans.Verdict == Yes && s.state != Never && !s.rejoinMayFollow(r.began):
		s.state, s.value = Ours, ans.Value
		return []Request{{Node: node, Op: Renew, Value: s.value, Floor: req.Floor, At: now, Round: r}}
	case ans.Verdict == Gone && (a.notAfter == 0 || r.began > a.notAfter+settling): // 0 if it was resumed
		return r.Renewed(node, ans, now) // and it can't come any more
	}
	r.votes[node] = Unknown
	return nil
}

// Release ends the attempt. The round is Carried once what the nodes may still
// have of it can't keep others from a majority, and Denied if it had been lost
// before. If Release is called again it asks those who have not confirmed.
func (a *Attempt) Release(now time.Duration) (*Round, []Request) {
	if a.release == nil {
		a.release = &Round{attempt: a, votes: make([]Verdict, len(a.seats)), release: true}
		for i := range a.seats {
			switch a.seats[i].state {
			case Never:
				a.release.votes[i] = Gone
			case Ours:
			default:
				a.release.votes[i] = Unknown // a release where nothing was granted proves nothing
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

// undecided reports whether a node may still tell what it has without being
// asked again.
func (a *Attempt) undecided() bool {
	for i := range a.seats {
		if s := &a.seats[i]; s.state == Asked || s.state != Never && s.pending {
			return true
		}
	}
	return false
}

// Released takes a node's answer to a release. If the node did not confirm, the caller
// must ask again until it does, or until the hold has expired.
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

// Kept reports whether a majority has confirmed the release. Only then can it keep the key beyond its TTL.
func (a *Attempt) Kept() bool {
	freed := 0
	for i := range a.seats {
		if a.seats[i].freed {
			freed++
		}
	}
	return freed >= Majority(len(a.seats))
}

// Expire tells the attempt that whatever it had at a node has ended by itself.
func (a *Attempt) Expire(node int) { a.seats[node].state = Never }
