package ballot_test

import (
	"slices"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/ballot"
)

const (
	token         = 100
	floor         = 10_000_000
	renewedAt     = 10 * time.Second
	rejoinTimeout = time.Second
)

// electedByTwo returns a hold of nodes 1 and 2. Node 0 gives its answer after the election.
func electedByTwo(first ballot.Answer) *ballot.Attempt {
	a, _ := ballot.Begin(3, 0, time.Second, time.Minute)
	a.AllowRejoins()
	a.Acquired(1, yes(token), 0)
	a.Acquired(2, yes(token), 0)
	a.Acquired(0, first, 0)
	return a
}

// carry lets nodes 1 and 2 confirm a floor, and returns the rejoins.
func carry(a *ballot.Attempt, floor uint64) []ballot.Request {
	r, _ := a.RenewAndRejoin(0, floor, rejoinTimeout, renewedAt)
	return append(r.Renewed(1, yes(token), renewedAt), r.Renewed(2, yes(token), renewedAt)...)
}

func TestARejoinFollowsAMajorityThatHasStoredItsFloor(t *testing.T) {
	r, renewals := electedByTwo(held).RenewAndRejoin(0, floor, rejoinTimeout, renewedAt)
	if len(renewals) != 2 || renewals[0].Floor != floor || renewals[1].Floor != floor {
		t.Errorf("renewals: got %+v, want two with the floor %d", renewals, floor)
	}
	if got := r.Renewed(1, yes(token), renewedAt); got != nil {
		t.Errorf("after one vote: got %+v, want no request", got)
	}
	want := []ballot.Request{{Op: ballot.Rejoin, Value: token, Floor: floor, At: renewedAt, NotAfter: renewedAt + rejoinTimeout}}
	if got := r.Renewed(2, yes(token), renewedAt); !slices.Equal(got, want) {
		t.Errorf("after two votes: got %+v, want %+v", got, want)
	}
}

func TestValuesVoteUpToTheStoredFloorOfRejoins(t *testing.T) {
	for _, test := range []struct {
		granted, renewed, stored uint64
		want                     ballot.Verdict
	}{
		{floor, floor, token, ballot.Gone},
		{floor, floor, floor - 1, ballot.Gone},
		{floor, floor, floor, ballot.Yes},
		{token, floor, floor - 1, ballot.Gone}, // an older answer has told another value meanwhile
	} {
		a := electedByTwo(yes(test.granted))
		carry(a, test.stored)
		if got, want := a.Incomplete(), test.granted > test.stored; got != want {
			t.Errorf("%+v: Incomplete: got %v, want %v", test, got, want)
		}
		r, _ := a.RenewAndRejoin(0, 2*floor, rejoinTimeout, renewedAt)
		r.Renewed(1, yes(token), renewedAt)
		r.Renewed(0, yes(test.renewed), renewedAt)
		if got := r.Votes()[0]; got != test.want {
			t.Errorf("%+v: got the vote %v", test, got)
		}
	}
}

func TestARejoinBringsBackTheOldValue(t *testing.T) {
	for old, rejoins := range map[uint64]int{token - 1: 1, floor: 1, floor + 1: 0} {
		a := electedByTwo(yes(old))
		r, _ := a.Renew(0, renewedAt)
		r.Renewed(0, gone, renewedAt)
		if got := carry(a, floor); len(got) != rejoins || rejoins > 0 && got[0].Value != old {
			t.Errorf("got %+v, want %d rejoins with the value %d", got, rejoins, old)
		}
	}
}

func TestALateVoteSendsNoRejoinOfAnEndedOrSharedHold(t *testing.T) {
	for name, meanwhile := range map[string]func(*ballot.Attempt){
		"released": func(a *ballot.Attempt) { a.Release(renewedAt) },
		"shared":   (*ballot.Attempt).Share,
	} {
		a := electedByTwo(held)
		r, _ := a.RenewAndRejoin(0, floor, rejoinTimeout, renewedAt)
		r.Renewed(1, yes(token), renewedAt)
		meanwhile(a)
		if got := r.Renewed(2, yes(token), renewedAt); got != nil {
			t.Errorf("%s: got %+v, want no request", name, got)
		}
	}
}

func TestResponsesThatMayPrecedeARejoinAreIgnored(t *testing.T) {
	const later = renewedAt + 2*rejoinTimeout
	for name, answer := range map[string]func(*ballot.Attempt, *ballot.Round){
		"acquire refused": func(a *ballot.Attempt, _ *ballot.Round) { a.Acquired(0, held, later) },
		"acquire granted": func(a *ballot.Attempt, _ *ballot.Round) { a.Acquired(0, yes(token), later) },
		"confirm denied":  func(a *ballot.Attempt, _ *ballot.Round) { a.Confirmed(0, gone, later) },
		"renewal denied":  func(_ *ballot.Attempt, r *ballot.Round) { r.Renewed(0, gone, later) },
		"not found":       func(_ *ballot.Attempt, r *ballot.Round) { r.Found(0, gone, ballot.Request{}, later) },
		"found":           func(_ *ballot.Attempt, r *ballot.Round) { r.Found(0, yes(token), ballot.Request{}, later) },
	} {
		for _, want := range []ballot.State{ballot.Doubt, ballot.Ours} {
			a := electedByTwo(held)
			carry(a, floor)
			early, _ := a.Renew(0, renewedAt+rejoinTimeout)
			if want == ballot.Ours {
				r, requests := a.Renew(0, later)
				r.Found(0, yes(token), requests[0], later)
			}
			answer(a, early)
			if got, _ := a.Seat(0); got != want {
				t.Errorf("%s: got the state %v, want %v", name, got, want)
			}
		}
	}
}

func TestARejoinsOutcomeIsUnknownUnlessItSucceededOrWasNotSent(t *testing.T) {
	for _, test := range []struct {
		answer ballot.Answer
		after  time.Duration
		want   ballot.State
	}{
		{yes(token), 0, ballot.Ours},
		{ballot.Answer{Verdict: ballot.Refused, Unsent: true}, 0, ballot.Never},
		{ballot.Answer{Verdict: ballot.Refused}, 0, ballot.Doubt},
		{gone, 0, ballot.Doubt},
		{yes(token), 2 * rejoinTimeout, ballot.Doubt},
	} {
		a := electedByTwo(held)
		rejoin := carry(a, floor)[0]
		early, _ := a.Renew(0, renewedAt)
		a.Rejoined(rejoin, test.answer, renewedAt+test.after)
		early.Renewed(0, gone, renewedAt+test.after)
		if got, _ := a.Seat(0); got != test.want {
			t.Errorf("%+v: got the state %v", test, got)
		}
	}
}

func TestTheFloorOfARejoinRisesIfTheClockIsBehind(t *testing.T) {
	if got := carry(electedByTwo(held), token-10); got[0].Floor <= token+1000 {
		t.Errorf("got the floor %d, which a node refuses after a thousand attempts of waiters", got[0].Floor)
	}
}
