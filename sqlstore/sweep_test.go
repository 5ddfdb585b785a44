package sqlstore

import (
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/synctest"
)

// A sweep removes up to 1,000 rows, which test/sqlstore checks on each database.
func TestSweepsKeepPaceWithNewKeys(t *testing.T) {
	for perSecond, want := range map[int]int{1: 10, 1500: 70, 100_000: 4010} {
		synctest.Test(t, func(t *testing.T) {
			var pace sweepPace
			got := 0
			for range 10 {
				for range perSecond {
					if pace.due() {
						got++
					}
				}
				time.Sleep(time.Second)
			}
			if got != want {
				t.Errorf("%d new keys a second: got %d sweeps in 10 s, want %d", perSecond, got, want)
			}
		})
	}
}
