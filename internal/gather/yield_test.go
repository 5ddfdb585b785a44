package gather

import (
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/synctest"
)

func TestASlowYieldPausesYielding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var y yielder
		for i, step := range []struct {
			after, takes time.Duration
			want         bool
		}{
			{0, slowYield, true},
			{0, slowYield + 1, true},
			{yieldPause - 1, 0, false},
			{1, 0, true},
			{0, 0, true},
		} {
			time.Sleep(step.after)
			yielded := false
			y.yield(func() {
				yielded = true
				time.Sleep(step.takes)
			})
			if yielded != step.want {
				t.Errorf("step %d: got a yield: %v, want %v", i, yielded, step.want)
			}
		}
	})
}
