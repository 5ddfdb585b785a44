package quorum_test

import (
	"errors"
	"io"
	"io/fs"
	"testing"

	"github.com/pawlock/pawl/internal/retry"
	"github.com/pawlock/pawl/quorum"
)

func TestNoMajorityHasTheKindOfTheNodesThatWouldCompleteIt(t *testing.T) {
	for _, kind := range []error{fs.ErrPermission, retry.ErrEnding, retry.ErrPassing} {
		votes := map[rune]quorum.Vote{'y': {Said: "yes"}, '?': {Said: "silent"}, 'x': {Said: "unknown", Err: io.EOF}, 'k': {Said: "refused", Err: kind}}
		for nodes, want := range map[string]bool{
			"kk?": true, "kkx": true, "kyx": true, "ky?": true, "kx?": true,
			"kxx": false, "k??": false, "kyy": false, "yxx": false,
		} {
			err := &quorum.NoMajorityError{Need: 2}
			for _, node := range nodes {
				err.Votes = append(err.Votes, votes[node])
			}
			if got := errors.Is(err, kind); got != want {
				t.Errorf("%s is %q: got %v, want %v", nodes, kind, got, want)
			}
		}
	}
}

func TestAnOverdueNodeIsToldInWords(t *testing.T) {
	err := &quorum.NoMajorityError{Op: "acquire", Need: 1, Why: "too few nodes responded", Votes: []quorum.Vote{{Node: "a", Said: "unknown"}}}
	if got, want := err.Error(), "acquire: no majority: too few nodes responded, 1 of 1 nodes are needed; a: no response in time"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
