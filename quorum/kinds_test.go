package quorum_test

import (
	"errors"
	"io"
	"io/fs"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/retry"
	"github.com/pawlock/pawl/quorum"
)

// A NoMajorityError matches a node's error only if the nodes with that error would have completed a
// majority. A silent node may be slow or frozen, and one of the two assumptions has to fit.
func TestNoMajorityErrorMatchesTheErrorThatPreventedTheMajority(t *testing.T) {
	for _, kind := range []error{fs.ErrPermission, retry.ErrEnding, retry.ErrPassing} {
		granted := quorum.Vote{Said: "yes"}
		silent := quorum.Vote{Said: "silent"}
		failed := quorum.Vote{Said: "unknown", Err: io.EOF}
		refused := quorum.Vote{Said: "refused", Err: kind}
		for _, test := range []struct {
			name  string
			votes []quorum.Vote
			want  bool
		}{
			{"two refuse and one is silent", []quorum.Vote{refused, refused, silent}, true},
			{"two refuse and one fails", []quorum.Vote{refused, refused, failed}, true},
			{"the refusal costs the second vote", []quorum.Vote{refused, granted, failed}, true},
			{"silent node may be frozen", []quorum.Vote{refused, granted, silent}, true},
			{"silent node may be slow", []quorum.Vote{refused, failed, silent}, true},
			{"a majority fails otherwise", []quorum.Vote{refused, failed, failed}, false},
			{"a majority is silent", []quorum.Vote{refused, silent, silent}, false},
			{"a majority grants", []quorum.Vote{refused, granted, granted}, false},
			{"no node refuses", []quorum.Vote{granted, failed, failed}, false},
		} {
			t.Run(kind.Error()+"/"+test.name, func(t *testing.T) {
				err := &quorum.NoMajorityError{Need: 2, Votes: test.votes}
				if got := errors.Is(err, kind); got != test.want {
					t.Errorf("errors.Is: got %v, want %v", got, test.want)
				}
			})
		}
	}
}

func TestNoMajorityErrorSaysThatANodeTimedOut(t *testing.T) {
	err := &quorum.NoMajorityError{Op: "acquire", Need: 1, Why: "too few nodes responded", Votes: []quorum.Vote{{Node: "a", Said: "unknown"}}}
	if got, want := err.Error(), "acquire: no majority: too few nodes responded, 1 of 1 nodes are needed; a: no response in time"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAQuorumPausesUntilEnoughNodesGrantAgain(t *testing.T) {
	paused := func(left time.Duration) quorum.Vote {
		return quorum.Vote{Said: "refused", Err: &driver.Pause{Left: left, AtLeast: left / 2, Reason: driver.PauseLost}}
	}
	granted, failed := quorum.Vote{Said: "yes"}, quorum.Vote{Said: "unknown", Err: io.EOF}
	for want, votes := range map[time.Duration][]quorum.Vote{
		20: {paused(30), paused(10), paused(20)},
		10: {paused(30), granted, paused(10)},
		0:  {paused(30), failed, failed},
	} {
		pause, ok := errors.AsType[*driver.Pause](&quorum.NoMajorityError{Need: 2, Votes: votes})
		if ok != (want > 0) || ok && (pause.Left != want || pause.AtLeast != want/2) {
			t.Errorf("%v: got the pause %#v, want one of %v", votes, pause, want)
		}
	}
}
