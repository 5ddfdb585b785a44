//go:build unix

package redistest

import (
	"testing"

	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/storeurl"
)

// SilentSentinel replaces a master, which then falls silent together with the client's sentinel,
// as if their host had lost its network. No connection is closed, and no error is returned.
func SilentSentinel(t *testing.T, o storeurl.Opener) {
	s := testserver.StartSentinel(t, testserver.SentinelOptions{Steady: true})
	b, resp2 := open(t, o, s.URL()), open(t, o, s.URL()+"?protocol=2")
	connectThroughFirst(t, s, b)
	connectThroughFirst(t, s, resp2)
	var next *testserver.Redis
	outlastCutOff(t, b, func() *testserver.Redis {
		next = s.CutOff()
		s.Sentinels[0].Stop()
		s.Servers[0].Stop()
		return next
	})
	wantLockOn(t, next, resp2, mutex("resp2"))
}
