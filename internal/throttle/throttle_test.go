package throttle_test

import (
	"testing"

	"github.com/pawlock/pawl/internal/throttle"
)

func TestAnOutageCountsOnceButRejectionsAmongRivalWritesAddUp(t *testing.T) {
	// A refusal has the version that the write expected, and the version that the next read showed.
	type refusal struct{ expected, read string }
	unchanged := func(version string) refusal { return refusal{version, version} }
	changed := func(from, to string) refusal { return refusal{from, to} }

	for name, tt := range map[string]struct {
		loads    bool
		refusals []refusal
		want     int
	}{
		"an outage":                        {true, []refusal{unchanged("v1"), unchanged("v1"), unchanged("v1"), unchanged("v1")}, 1},
		"an outage after an old load":      {false, []refusal{changed("v1", "v2"), unchanged("v2"), unchanged("v2"), unchanged("v2")}, 1},
		"a rival is first after an outage": {true, []refusal{unchanged("v1"), unchanged("v1"), changed("v1", "v2"), unchanged("v2")}, 2},
		"writes pass between refusals":     {false, []refusal{changed("v1", "v2"), changed("v2", "v3"), changed("v3", "v4")}, 3},
		"a rival writes after our load":    {true, []refusal{changed("v1", "v2"), unchanged("v2"), unchanged("v2")}, 3},
	} {
		t.Run(name, func(t *testing.T) {
			var c throttle.Counter
			ctx := c.Begin(t.Context(), tt.loads)
			for _, r := range tt.refusals {
				throttle.Note(ctx, r.expected, r.read)
			}

			if got := c.Count(); got != tt.want {
				t.Errorf("got %d, want %d", got, tt.want)
			}
		})
	}
}
