package throttle_test

import (
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/throttle"
)

func TestWhichRefusalsCount(t *testing.T) {
	for name, tt := range map[string]struct {
		loads    bool
		refusals string // each has the version of the write, and that of the read after it
		want     int
	}{
		"an outage":                     {true, "aa aa aa aa", 1},
		"an outage after an old load":   {false, "ab bb bb bb", 1},
		"a rival is first after it":     {true, "aa aa ab bb", 2},
		"writes pass between refusals":  {false, "ab bc cd", 3},
		"a rival writes after our load": {true, "ab bb bb", 3},
	} {
		var c throttle.Counter
		ctx := c.Begin(t.Context(), tt.loads)
		for _, r := range strings.Fields(tt.refusals) {
			throttle.Note(ctx, r[:1], r[1:])
		}
		if got := c.Count(); got != tt.want {
			t.Errorf("%s: got %d, want %d", name, got, tt.want)
		}
	}
}
