package supervise

import (
	"fmt"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
)

// A Timing is when things happen before the end of a lease.
type Timing struct {
	KillAfter  time.Duration // TERM is sent so long before the end
	Margin     time.Duration // KILL is sent so long before the end
	RenewEvery time.Duration
}

// Fit fits --kill-after into the TTL. The core needs a hundredth of the TTL for clocks
// that run at different rates. It ends a lease a tenth of the TTL before the store does,
// but at most a second.
//
// Renewals come early enough that a healthy command is never stopped: there is time for
// two before TERM would be sent.
func Fit(ttl, killAfter time.Duration, chosen bool) (Timing, error) {
	t := Timing{KillAfter: killAfter, Margin: min(500*time.Millisecond, ttl/10)}
	if !chosen {
		t.KillAfter = min(5*time.Second, ttl/4)
	}
	t.KillAfter = max(t.KillAfter, t.Margin)
	core := ttl/100 + min(time.Second, ttl/10)
	room := ttl - core - t.Margin - t.KillAfter
	if room <= 0 {
		return t, fmt.Errorf("--kill-after %s and a margin of %s do not fit into a --ttl of %s: the command could not be stopped before its lock ends",
			plain.Duration(t.KillAfter), plain.Duration(t.Margin+core), plain.Duration(ttl))
	}
	t.RenewEvery = max(time.Millisecond, min(ttl/3, room/2))
	return t, nil
}
