// Package synctest wraps testing/synctest, to avoid a crash in the race detector.
//
// The race detector keeps one state for all timers of a bubble, without a lock. A timer that is
// already due fires in the goroutine that sets it or receives from it. If two goroutines do that
// concurrently, the test binary can crash with SIGSEGV, or with "ThreadSanitizer: CHECK failed"
// (https://go.dev/issue/78156). Under the race detector, this package therefore sets GOMAXPROCS to 1
// while a bubble runs.
package synctest

import (
	"testing"
	"testing/synctest"
)

// Test is [synctest.Test]. Under the race detector, GOMAXPROCS is 1 until it returns.
func Test(t *testing.T, f func(*testing.T)) {
	t.Helper()
	defer limitProcessors()()
	synctest.Test(t, f)
}

// Wait is [synctest.Wait].
func Wait() { synctest.Wait() }
