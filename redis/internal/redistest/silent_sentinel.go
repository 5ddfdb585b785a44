//go:build unix

package redistest

import (
	"context"
	"testing"
	"time"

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

// StalledSentinel freezes the client's sentinel, and later its master too. The next sentinel in the
// URL names an unrelated server, and the client must not go there.
func StalledSentinel(t *testing.T, o storeurl.Opener) {
	s, master := testserver.StartLeftoverSentinel(t)
	s.Sentinels[1], s.Sentinels[2] = s.Sentinels[2], s.Sentinels[1]
	s.Sentinels[1].Do("ACL", "SETUSER", "default", "-sentinel|replicas") // or the URL is rejected for its two masters
	b, held := open(t, o, s.URL()), mutex("held")
	connectThroughFirst(t, s, b)
	held.TTL = time.Hour
	held = take(t, b, held)
	for _, stalled := range []*testserver.Redis{s.Sentinels[0], master} {
		stalled.Stop()
		for range 12 { // longer than an outage and the vote after it
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, _ = b.Renew(ctx, held) // it times out while the master is frozen
			<-ctx.Done()
			cancel()
		}
	}
	master.Continue()
	s.Sentinels[0].Continue()
	wantLockOn(t, master, b, mutex("after"))
	if n := Evaluations(s.Servers[1]); n > 0 {
		t.Errorf("got %d scripts on the unrelated server, want none", n)
	}
}
