package ballot

import "time"

// An Attempt is one try to acquire a key on all nodes, under a unique claim ID, its nonce. All
// times are on a monotonic clock. It is not safe for concurrent use.
type Attempt struct {
	seats     []seat
	sent      time.Duration // just before the first request was sent
	notAfter  time.Duration // the deadline of the acquire: no node grants after it
	ttl       time.Duration
	phase     Phase
	outcome   Outcome
	token     uint64
	impatient bool
	resumed   bool   // created by Resume, and no renewal has verified the nodes' values yet
	shared    bool   // another process may release the lock: see Share
	release   *Round // the round that Release started, or nil

	rejoins     bool   // the lock may be written back to nodes that lack it: see AllowRejoins
	storedFloor uint64 // the highest value to which RenewAndRejoin has raised the token counters of a majority
}

// A seat is the attempt's state at one node.
type seat struct {
	state   State
	value   uint64  // the token that the node granted; valid if state is or was Ours
	vote    Verdict // the node's response to Acquire
	confirm Verdict // the node's response to Confirm
	asked   bool    // a Confirm was sent
	freeing bool    // a release was sent, or is due
	pending bool    // the first try of that release has no outcome yet
	freed   bool    // the node had the lock, and has confirmed its release
	renew   Request // a renewal to send once the node has granted; there is none if its Round is nil

	rejoinEnds time.Duration // after this time, none of the Rejoins sent so far can take effect; 0 if none was sent
}

// Begin starts an attempt on n nodes, and returns it with the requests to send. sent is the current
// time, and notAfter is the deadline after which no node may grant.
func Begin(n int, sent, notAfter, ttl time.Duration) (*Attempt, []Request) {
	a := &Attempt{seats: make([]seat, n), sent: sent, notAfter: notAfter, ttl: ttl}
	requests := make([]Request, n)
	for i := range requests {
		requests[i] = Request{Node: i, Op: Acquire, At: sent}
	}
	return a, requests
}

// Resume recreates an attempt that was elected in another process, from the states and values that
// [Attempt.Seat] returned there. A node in the state Asked becomes Doubt, because this process will
// never see its response.
func Resume(token uint64, states []State, values []uint64) *Attempt {
	a := &Attempt{seats: make([]seat, len(states)), phase: Elected, outcome: Won, token: token, resumed: true}
	for i, s := range states {
		if s == Asked {
			s = Doubt
		}
		a.seats[i] = seat{state: s, value: values[i]}
	}
	return a
}

// Phase returns how far the attempt has come.
func (a *Attempt) Phase() Phase { return a.phase }

// Outcome returns the attempt's result. It changes once from Open, and again when an attempt that
// was Won ends.
func (a *Attempt) Outcome() Outcome { return a.outcome }

// Token returns the token of an attempt that was Won.
func (a *Attempt) Token() uint64 { return a.token }

// Seat returns the attempt's state at a node, and the token that the node granted.
func (a *Attempt) Seat(node int) (State, uint64) { return a.seats[node].state, a.seats[node].value }

// Vote returns a node's verdict on the acquire.
func (a *Attempt) Vote(node int) Verdict { return a.seats[node].vote }

// Settled reports whether no node has the attempt's claim, or can still grant it.
func (a *Attempt) Settled() bool {
	for i := range a.seats {
		if a.seats[i].state != Never {
			return false
		}
	}
	return true
}

// Owing reports whether the attempt has ended, but still needs a release on some node.
func (a *Attempt) Owing() bool {
	for i := range a.seats {
		if s := &a.seats[i]; a.phase == Ended && (s.state == Asked || s.freeing && s.state != Never) {
			return true
		}
	}
	return false
}

// Waiting reports whether an acquire request is still in flight to any node.
func (a *Attempt) Waiting() bool {
	for i := range a.seats {
		if a.seats[i].state == Asked {
			return true
		}
	}
	return false
}

// Answered reports whether a majority has responded to the acquire with Yes or Held. The caller
// then need not wait much longer for the other nodes.
func (a *Attempt) Answered() bool {
	n := a.count()
	return n.granted+n.held >= Majority(len(a.seats))
}

// AllAnswered reports whether the acquire has a verdict from every node.
func (a *Attempt) AllAnswered() bool { return a.count().silent == 0 }

// Acquired records a node's response to the acquire, and returns the requests to send next.
func (a *Attempt) Acquired(node int, ans Answer, now time.Duration) []Request {
	s := &a.seats[node]
	switch {
	case s.state == Never && (ans.Verdict != Yes || a.phase != Ended):
		return nil // a late response must not revive a claim that has ended at this node
	case s.state != Never && s.rejoinMayFollow(a.sent):
		return nil
	case s.state == Ours && ans.Verdict != Yes:
		return nil // a failed duplicate does not undo the earlier grant
	}
	s.vote = ans.Verdict
	if ans.Barred && ans.Verdict == Yes {
		s.vote = Refused
	}
	switch ans.Verdict {
	case Yes:
		s.state, s.value = Ours, ans.Value
	case Unknown:
		s.state = Doubt
	default:
		s.state = Never
		if ans.Resent {
			s.state = Doubt
		}
	}
	switch {
	case a.phase == Ended:
		if ans.Verdict == Yes {
			s.freeing = false // release again: the node may have granted after it executed our release
		}
		return a.withdraw(now)
	case s.renew.Round != nil:
		return a.joins(node, now)
	}
	return a.decide(now)
}

// joins is called when a node responds to the acquire after a renewal round has already started. If
// the node has granted the claim, joins returns the renewal for it. Otherwise it records in the
// round that the node did not renew.
func (a *Attempt) joins(node int, now time.Duration) []Request {
	s := &a.seats[node]
	r := s.renew
	s.renew = Request{}
	switch s.state {
	case Ours:
		r.Value, r.At = s.value, now
		return []Request{r}
	case Never:
		return r.Round.Renewed(node, Answer{Verdict: Gone}, now)
	}
	return r.Round.Renewed(node, Answer{Verdict: Unknown}, now)
}

// Confirmed records a node's response to a Confirm, and returns the requests to send next.
func (a *Attempt) Confirmed(node int, ans Answer, now time.Duration) []Request {
	s := &a.seats[node]
	if s.confirm == Yes || s.rejoinMayFollow(a.sent) {
		return nil
	}
	s.confirm = ans.Verdict
	if ans.Verdict == Gone && s.state == Ours {
		s.state = Never
	}
	if ans.Barred {
		s.confirm = Refused
	}
	return a.decide(now)
}

// Overdue records that the deadline notAfter has passed. The attempt stops waiting for nodes that
// have not responded. They may have granted, so they get a release when the attempt ends.
func (a *Attempt) Overdue(now time.Duration) []Request {
	var next []Request
	for i := range a.seats {
		if s := &a.seats[i]; s.state == Asked {
			s.state, s.vote = Doubt, Unknown
			if s.renew.Round != nil {
				next = append(next, a.joins(i, now)...)
			}
		}
	}
	if a.phase == Ended {
		return append(next, a.withdraw(now)...)
	}
	return append(next, a.decide(now)...)
}

// Impatient makes the attempt stop waiting for slow nodes: if a majority has responded, but too few
// of them have granted, the attempt ends as Contended.
func (a *Attempt) Impatient(now time.Duration) []Request {
	a.impatient = true
	return a.decide(now)
}

// Share records that another process may release the lock with driver.Claim.Keep set, which leaves
// the key locked for a period. Nodes that have received such a release deny renewals. After Share,
// a denied renewal therefore sends no releases to the remaining nodes, because that would free the
// key on them before the period is over.
func (a *Attempt) Share() { a.shared = true }

// Forced ends the attempt because a node has reported a forced release. A forced release also
// cancels a Keep period, so the other nodes are released even after [Attempt.Share].
func (a *Attempt) Forced(now time.Duration) []Request {
	a.shared = false
	return a.end(Lost, now)
}

// Abandon ends the attempt because nobody wants it any more.
func (a *Attempt) Abandon(now time.Duration) []Request {
	if a.phase == Ended {
		return nil
	}
	return a.end(Abandoned, now)
}

// A tally counts the nodes' responses to the acquire.
type tally struct{ granted, held, silent, failed int }

func (a *Attempt) count() tally {
	var n tally
	for i := range a.seats {
		switch a.seats[i].vote {
		case Yes:
			n.granted++
		case Held:
			n.held++
		case Silent:
			n.silent++
		default:
			n.failed++
		}
	}
	return n
}

// decide advances to the next phase as soon as the votes so far determine the result.
func (a *Attempt) decide(now time.Duration) []Request {
	quorum := Majority(len(a.seats))
	switch a.phase {
	case Voting:
		n := a.count()
		if token, ok := a.agreed(quorum); ok {
			return a.elect(token, now)
		}
		switch {
		case n.granted >= quorum:
			a.phase, a.token = Confirming, a.greatest()
			return a.confirm(now)
		case n.failed > len(a.seats)-quorum:
			return a.end(Outage, now)
		case n.granted+n.held >= quorum && (n.granted+n.silent < quorum || a.impatient):
			return a.end(Contended, now)
		}
	case Confirming:
		var acked, open int
		for i := range a.seats {
			switch s := &a.seats[i]; {
			case s.confirm == Yes:
				acked++
			case s.confirm == Silent && (s.asked || s.vote == Silent):
				open++
			}
		}
		switch {
		case acked >= quorum:
			return a.elect(a.token, now)
		case acked+open < quorum:
			return a.end(Unconfirmed, now)
		}
		return a.confirm(now)
	}
	return nil
}

// agreed returns the value that a majority has granted, if there is one.
func (a *Attempt) agreed(quorum int) (uint64, bool) {
	for i := range a.seats {
		same := 0
		for j := range a.seats {
			if a.seats[j].vote == Yes && a.seats[j].value == a.seats[i].value {
				same++
			}
		}
		if same >= quorum && a.seats[i].vote == Yes {
			return a.seats[i].value, true
		}
	}
	return 0, false
}

func (a *Attempt) greatest() (token uint64) {
	for i := range a.seats {
		if a.seats[i].vote == Yes {
			token = max(token, a.seats[i].value)
		}
	}
	return token
}

// confirm returns a Confirm request for each node that has granted and has not been sent one. It
// skips nodes that granted a value above the token, because the token must be higher than all
// earlier grants at each node that confirms it.
func (a *Attempt) confirm(now time.Duration) []Request {
	var requests []Request
	for i := range a.seats {
		s := &a.seats[i]
		if s.vote == Yes && s.state == Ours && !s.asked && s.value <= a.token {
			s.asked = true
			requests = append(requests, Request{Node: i, Op: Confirm, Value: s.value, Floor: a.token, At: now})
		}
	}
	return requests
}

// elect marks the attempt as Won, or ends it as TooLate if its TTL has almost elapsed.
func (a *Attempt) elect(token uint64, now time.Duration) []Request {
	if now >= a.sent+a.ttl-Allowance(a.ttl) {
		return a.end(TooLate, now)
	}
	a.phase, a.outcome, a.token = Elected, Won, token
	return nil
}

func (a *Attempt) end(o Outcome, now time.Duration) []Request {
	a.phase, a.outcome = Ended, o
	return a.withdraw(now)
}

// withdraw returns a Release request for each node that may have the claim, and has not been sent
// one. A node whose acquire is still in flight gets its release after it responds.
func (a *Attempt) withdraw(now time.Duration) []Request {
	if a.shared && a.outcome == Lost && a.release == nil {
		return nil
	}
	var requests []Request
	for i := range a.seats {
		s := &a.seats[i]
		if s.freeing {
			continue
		}
		switch s.state {
		case Ours:
			requests = append(requests, Request{Node: i, Op: Release, Value: s.value, At: now})
		case Doubt:
			requests = append(requests, Request{Node: i, Op: Release, At: max(now, a.notAfter+settling, s.rejoinEnds)})
		default:
			continue
		}
		s.freeing, s.pending = true, true
	}
	return requests
}

// Left returns how many nodes have, or may have, the attempt's claim.
func (a *Attempt) Left() int {
	left := 0
	for i := range a.seats {
		if a.seats[i].state != Never {
			left++
		}
	}
	return left
}

// Has reports whether a node has, or may have, the attempt's claim.
func (a *Attempt) Has(node int) bool { return a.seats[node].state != Never }

// Backs reports whether a node counts towards the token's majority: it granted exactly that value,
// or has confirmed it.
func (a *Attempt) Backs(node int) bool {
	s := &a.seats[node]
	return s.vote == Yes && s.value == a.token || s.confirm == Yes
}
