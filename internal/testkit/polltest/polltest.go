// Package polltest lets a test wait for a condition by polling it.
package polltest

import (
	"context"
	"errors"
	"testing"
	"time"
)

// limit is only there to catch a hang. It does not assert anything about speed.
const limit = 2 * time.Minute

// WhileMoving returns a context for work with many steps. The context is cancelled when the test ends,
// or if moved is not called for two minutes. That catches a hang without failing on a slow machine.
func WhileMoving(t testing.TB) (ctx context.Context, moved func()) {
	ctx, cancel := context.WithCancelCause(context.Background())
	timer := time.AfterFunc(limit, func() { cancel(errors.New("nothing has moved for two minutes")) })
	t.Cleanup(func() {
		timer.Stop()
		cancel(nil)
	})
	return ctx, func() { timer.Reset(limit) }
}

// Until calls done until it reports true. It fails the test after two minutes.
func Until(t testing.TB, what string, done func() bool) {
	t.Helper()
	notYet := errors.New("not true")
	UntilNil(t, what, func() error {
		if done() {
			return nil
		}
		return notYet
	})
}

// UntilNil calls done until it returns nil. It fails the test after two minutes, with the
// last error.
func UntilNil(t testing.TB, what string, done func() error) {
	t.Helper()
	for began := time.Now(); ; {
		waited := time.Since(began) // read before the call, so that done is called once more after any pause
		err := done()
		if err == nil {
			return
		}
		if waited > limit {
			t.Fatalf("waited %v in vain for %s: %v", limit, what, err)
		}
		// Back off, so that a short wait returns quickly and a long one uses little CPU.
		time.Sleep(min(time.Millisecond+waited/20, 50*time.Millisecond))
	}
}
