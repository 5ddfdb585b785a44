package sentinel

import "testing"

func TestASuccessorNeedsAHigherEpochAndMoreSentinels(t *testing.T) {
	for _, c := range []struct {
		name  string
		votes votes
		epoch int // in which the client last saw its master, a
		want  string
	}{
		{"all agree", votes{"a": {3, 1}}, 1, ""},
		{"cut off", votes{"a": {1, 0}, "b": {2, 1}}, unknownEpoch, "b"},
		{"cut off, and two of five are down", votes{"a": {1, 0}, "b": {2, 1}, silent: {2, 0}}, unknownEpoch, "b"},
		{"cut off, beside a leftover", votes{"a": {1, 0}, "b": {2, 1}, "c": {1, 9}}, 0, "b"},
		{"a leftover", votes{"a": {2, 0}, "b": {1, 1}}, 0, ""},
		{"a tie", votes{"a": {1, 0}, "b": {1, 1}, silent: {1, 0}}, 0, ""},
		{"just promoted", votes{"a": {1, 2}, "b": {2, 1}}, 0, ""},
		{"the same epoch", votes{"a": {1, 1}, "b": {2, 1}}, 1, ""},
		{"its sentinel has died", votes{"b": {2, 1}, silent: {1, 0}}, 0, "b"},
		{"its epoch is unknown", votes{"b": {2, 1}, silent: {1, 0}}, unknownEpoch, ""},
		{"only a leftover responds", votes{"b": {1, 1}, silent: {2, 0}}, 0, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got, found := c.votes.successor("a", c.epoch); got != c.want || found != (c.want != "") {
				t.Errorf("got %q, %v, want %q", got, found, c.want)
			}
		})
	}
}

func TestAMasterIsAbandonedOnlyIfAMajorityNamesAnother(t *testing.T) {
	for _, c := range []struct {
		name  string
		votes votes
		want  bool
	}{
		{"its sentinel is silent", votes{"b": {2, 1}, silent: {1, 0}}, true},
		{"two of five are silent", votes{"b": {3, 1}, silent: {2, 0}}, true},
		{"its sentinel will announce the failover", votes{"b": {3, 1}}, false},
		{"a leftover beside the majority", votes{"b": {4, 1}, "c": {2, 0}, silent: {1, 0}}, false},
		{"no failover yet", votes{"a": {2, 0}, silent: {1, 0}}, false},
		{"just promoted", votes{"a": {1, 2}, "b": {2, 1}}, false},
		{"only a leftover responds", votes{"b": {1, 9}, silent: {2, 0}}, false},
		{"half name another", votes{"b": {2, 1}, silent: {2, 0}}, false},
		{"the others disagree", votes{"b": {1, 1}, "c": {1, 2}, silent: {1, 0}}, false},
		{"all are silent", votes{silent: {3, 0}}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := c.votes.abandoned("a"); got != c.want {
				t.Errorf("got %v, want %v", got, c.want)
			}
		})
	}
}
