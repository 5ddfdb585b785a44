package gate

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/synctest"
)

// A call begins every second, and each request takes ten seconds.
func TestRenewalsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var (
			r    Renewals
			all  sync.WaitGroup
			refs []string
		)
		start := time.Now()
		send := func(_ context.Context, c driver.Claim) (driver.Grant, error) {
			refs = append(refs, c.Grant.Ref)
			time.Sleep(10 * time.Second)
			return driver.Grant{Token: c.Grant.Token, TTL: c.TTL, Ref: fmt.Sprint(len(refs))}, nil
		}
		for i, call := range []struct {
			claim driver.Claim
			sent  time.Duration // when the request that serves this call is sent, in seconds
		}{
			{driver.Claim{TTL: time.Minute}, 0},
			{driver.Claim{TTL: time.Minute}, 10},
			{driver.Claim{TTL: time.Minute}, 10},
			{driver.Claim{TTL: time.Minute, Downgrade: true}, 20},
			{driver.Claim{TTL: time.Minute, Floor: 9}, 30},
			{driver.Claim{TTL: time.Hour}, 40},
		} {
			all.Go(func() {
				c, began := call.claim, time.Since(start)
				c.Key, c.ID, c.Grant = "k", "id", driver.Grant{Token: 1, Ref: "0"}
				g, err := r.Do(t.Context(), c, send)
				if want := call.sent*time.Second + c.TTL; err != nil || began+g.TTL != want {
					t.Errorf("call %d: got an end at %v and %v, want %v", i, began+g.TTL, err, want)
				}
			})
			time.Sleep(time.Second)
		}
		all.Wait()
		if want := []string{"0", "1", "2", "3", "4"}; !slices.Equal(refs, want) || len(r.gate.lanes) > 0 {
			t.Errorf("got requests with %q and %d lanes left, want %q and none", refs, len(r.gate.lanes), want)
		}
	})
}
