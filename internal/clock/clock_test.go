package clock

import (
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/synctest"
)

// Without a suspension, Slept stays zero. It never decreases, even with concurrent readers.
func TestSleepMeter(t *testing.T) {
	c := New()
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			last := time.Duration(0)
			for range 5_000 {
				now := c.Slept()
				if now < last {
					t.Errorf("the clock went back from %v to %v", last, now)
				}
				last = now
			}
		})
	}
	wg.Wait()
	// This fails if the machine really is suspended during the test.
	if got := c.Slept(); got != 0 {
		t.Errorf("slept for %v without a suspension", got)
	}
}

// Virtual time in a synctest bubble jumps relative to the machine's clocks. That must not count as a
// suspension.
func TestSleepMeterIgnoresVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New()
		for range 100 {
			time.Sleep(time.Hour)
			if got := c.Slept(); got != 0 {
				t.Fatalf("slept for %v of the bubble's time", got)
			}
		}
	})
}
