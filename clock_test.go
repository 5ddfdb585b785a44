package pawl

import (
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/synctest"
)

// Without a suspension, Slept stays zero. It never decreases, even with concurrent readers.
func TestSleepMeter(t *testing.T) {
	c := newRealClock()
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
		c := newRealClock()
		for range 100 {
			time.Sleep(time.Hour)
			if got := c.Slept(); got != 0 {
				t.Fatalf("slept for %v of the bubble's time", got)
			}
		}
	})
}

// A client's clock starts at zero, includes the time that the machine was suspended, and converts to
// time.Time.
func TestClientsClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := &fixed{slept: time.Hour}
		c := &shared{clock: clock, start: clock.Now(), slept0: clock.Slept()}
		if got := c.now(); got.At != 0 || got.Slept != 0 {
			t.Errorf("at first: got %+v, want zero", got)
		}
		time.Sleep(time.Minute)
		clock.slept += time.Second
		if got := c.now(); got.At != 61*time.Second || got.Slept != time.Second {
			t.Errorf("after a minute and a second of sleep: got %+v", got)
		}
		if got, want := c.time(61*time.Second), time.Now(); !got.Equal(want) {
			t.Errorf("the present: got %v, want %v", got, want)
		}
		if got := time.Until(c.time(62 * time.Second)); got != time.Second {
			t.Errorf("a second ahead: got %v", got)
		}
	})
}

type fixed struct{ slept time.Duration }

func (*fixed) Now() time.Time         { return time.Now() }
func (f *fixed) Slept() time.Duration { return f.slept }

func BenchmarkNow(b *testing.B) {
	clock := newRealClock()
	c := &shared{clock: clock, start: clock.Now(), slept0: clock.Slept()}
	for b.Loop() {
		c.now()
	}
}
