package polltest

import (
	"errors"
	"io"
	"runtime"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/synctest"
)

func TestOnlyASlowCheckIsRetried(t *testing.T) {
	for name, c := range map[string]struct {
		failures []time.Duration // how long each takes; a success follows them
		want     bool
	}{
		"right at once":     {nil, true},
		"slow twice":        {[]time.Duration{time.Second, time.Minute}, true},
		"promptly wrong":    {[]time.Duration{time.Second - 1}, false},
		"slow, then prompt": {[]time.Duration{time.Second, 0}, false},
		"slow for too long": {[]time.Duration{limit, limit}, false},
	} {
		got := passes(t, func(t testing.TB) {
			RetryIfSlow(t, name, time.Second, func() error {
				if len(c.failures) == 0 {
					return nil
				}
				time.Sleep(c.failures[0])
				c.failures = c.failures[1:]
				return errors.New("wrong")
			})
		})
		if got != c.want {
			t.Errorf("%s: got passed = %t, want %t", name, got, c.want)
		}
	}
}

func TestAnAnswerOfTheStoreIsNoOutage(t *testing.T) {
	for first, want := range map[error]bool{io.EOF: true, driver.ErrRefused: true, driver.ErrLost: false, driver.ErrHeld: false} {
		next := first
		got := passes(t, func(t testing.TB) {
			UntilRecovered(t, "a renewal", func() (err error) {
				err, next = next, nil
				return err
			})
		})
		if got != want {
			t.Errorf("%v, then success: got passed = %t, want %t", first, got, want)
		}
	}
}

// passes runs test in virtual time, and reports whether it returns without a call of Fatalf.
func passes(t *testing.T, test func(testing.TB)) (passed bool) {
	synctest.Test(t, func(t *testing.T) {
		done := make(chan struct{})
		go func() {
			defer close(done)
			test(exitOnFatal{t})
			passed = true
		}()
		<-done
	})
	return passed
}

type exitOnFatal struct{ testing.TB }

func (exitOnFatal) Fatalf(string, ...any) { runtime.Goexit() }
