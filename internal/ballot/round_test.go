package ballot_test

import (
	"testing"

	"github.com/pawlock/pawl/internal/ballot"
)

func TestALostLockStaysOnItsNodesUntilItsRelease(t *testing.T) {
	elected := func() *ballot.Attempt { return electedByTwo(held) }
	resumed := func() *ballot.Attempt {
		return ballot.Resume(token, []ballot.State{ballot.Never, ballot.Ours, ballot.Ours}, []uint64{0, token, token})
	}
	barred := ballot.Answer{Verdict: ballot.Yes, Value: token, Barred: true}
	for _, test := range []struct {
		name     string
		attempt  func() *ballot.Attempt
		answer   ballot.Answer // of node 1 to the renewal
		leftover bool
		releases int
	}{
		{"a node has restarted", elected, gone, true, 1},
		{"a node's clock was set", elected, barred, true, 2},
		{"the handle may be wrong", resumed, gone, false, 1},
	} {
		t.Run(test.name, func(t *testing.T) {
			a := test.attempt()
			r, _ := a.Renew(0, renewedAt)
			sent := append(r.Renewed(1, test.answer, renewedAt), r.Renewed(2, yes(token), renewedAt)...)
			sent = append(sent, a.Overdue(renewedAt)...)
			sent = append(sent, a.Abandon(renewedAt)...)
			if r.Result() != ballot.Denied || len(sent) > 0 || a.Leftover() != test.leftover {
				t.Errorf("got the result %v, the requests %+v and Leftover %t, want a denial, no request and %t", r.Result(), sent, a.Leftover(), test.leftover)
			}
			if _, releases := a.Release(renewedAt); len(releases) != test.releases {
				t.Errorf("Release: got %+v, want %d requests", releases, test.releases)
			}
		})
	}
}
