package polltest

import (
	"errors"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
)

// RetryIfSlow fails the test if check returns an error in less than timeout. It repeats a slower
// check, for up to two minutes. Pass the shortest timeout of the code under test that can change
// the result.
func RetryIfSlow(t testing.TB, what string, timeout time.Duration, check func() error) {
	t.Helper()
	UntilNil(t, what, func() error {
		t.Helper()
		began := time.Now()
		err := check()
		if took := time.Since(began); err != nil && took < timeout {
			t.Fatalf("%s, after only %v: %v", what, took, err)
		} else if err != nil {
			t.Logf("%s is repeated, because it took %v: %v", what, took, err)
		}
		return err
	})
}

// UntilRecovered repeats a request until it succeeds after an outage. ErrLost and ErrHeld fail the
// test at once, because they are answers of the store.
func UntilRecovered(t testing.TB, what string, request func() error) {
	t.Helper()
	UntilNil(t, what, func() error {
		t.Helper()
		err := request()
		if errors.Is(err, driver.ErrLost) || errors.Is(err, driver.ErrHeld) {
			t.Fatalf("%s: got %v, want success or an outage", what, err)
		}
		return err
	})
}
