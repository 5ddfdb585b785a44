package supervise

import (
	"fmt"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
)

// A Timing is when things happen before the end of a lease.
type Timing struct {
	KillAfter  time.Duration // TERM is sent so long before the end
	Margin     time.Duration // KILL is sent so long before the end
	RenewEvery time.Duration
	Usual      time.Duration // the margin of a lease if the store answers quickly
}

// Fit fits --kill-after into the TTL. The core needs a hundredth of the TTL for clocks
// that run at different rates. It ends a lease a tenth of the TTL before the store does,
// but at most a second.
//
// Renewals come early enough that a healthy command is never stopped: there is time for
// two before TERM would be sent.
func Fit(ttl, killAfter time.Duration, chosen bool) (Timing, error) {
	t := Timing{KillAfter: killAfter, Margin: min(500*time.Millisecond, ttl/10), Usual: min(time.Second, ttl/10)}
	if !chosen {
		t.KillAfter = min(5*time.Second, ttl/4)
	}
	t.KillAfter = max(t.KillAfter, t.Margin)
	core := ttl/100 + t.Usual
	room := ttl - core - t.Margin - t.KillAfter
	if room <= 0 {
		return t, fmt.Errorf("--kill-after %s and a margin of %s do not fit into a --ttl of %s: the command could not be stopped before its lock expires. "+
			"To give it more time after a TERM, use --stop-timeout",
			plain.Duration(t.KillAfter), plain.Duration(t.Margin+core), plain.Duration(ttl))
	}
	t.RenewEvery = max(time.Millisecond, min(ttl/3, room/2))
	return t, nil
}

// notice returns how long before the end of the leases TERM is sent.
//
// If the store answers slowly, the core ends a lease earlier, to leave more time for the work
// to stop. KillAfter is such a time too, so the two overlap: TERM and KILL come no closer to
// the end in the store than with quick answers. Added up, they would leave no time to renew.
func (t Timing) notice(leases ...*pawl.Lease) time.Duration {
	return max(t.KillAfter-t.early(leases...), t.Margin/10) // TERM comes while the lease is valid
}

// early returns how much earlier than usual all of the leases end.
func (t Timing) early(leases ...*pawl.Lease) time.Duration {
	margin := leases[0].Margin()
	for _, l := range leases[1:] {
		margin = min(margin, l.Margin())
	}
	return max(0, margin-t.Usual)
}
