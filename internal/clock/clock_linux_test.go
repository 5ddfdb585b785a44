package clock

import (
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/synctest"
)

// A suspension that moves the wall clock is detected immediately. If the wall clock was set back to
// hide it, it is detected when the cached reading of the boot clock expires.
func TestSleepMeterDetectsASuspend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New()
		if got := c.Slept(); got != 0 {
			t.Fatalf("slept for %v at first", got)
		}
		c.base -= time.Hour // simulates an hour of suspension
		c.wallOffset.Add(-int64(time.Hour))
		if got := c.Slept().Round(time.Second); got != time.Hour {
			t.Errorf("after an hour: got %v", got)
		}
		c.base -= time.Hour
		time.Sleep(readingLife)
		if got := c.Slept().Round(time.Second); got != 2*time.Hour {
			t.Errorf("after another, with the wall clock set back: got %v", got)
		}
	})
}
