package supervise

import (
	"fmt"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/plain"
)

// A Timing says how often a lease is renewed, and how long before its expiry the command is stopped.
type Timing struct {
	KillAfter  time.Duration // Job.KillSignal, usually SIGTERM, is sent this long before the lease expires
	Margin     time.Duration // SIGKILL is sent this long before the lease expires
	RenewEvery time.Duration
	Usual      time.Duration // the lease's safety margin, [pawl.Lease.Margin], when the store responds quickly; a slow store increases that margin
}

// Fit computes the Timing for a TTL. killAfter is the value of --kill-after, and chosen says
// whether the user set that flag. If not, Fit uses a default.
//
// Fit fails if killAfter does not fit into the usable part of the TTL. That part excludes what
// package pawl reserves: 1% for clock drift, and a safety margin of 10%, but at most a second.
//
// RenewEvery leaves time for two renewals before SIGTERM would be sent, so that a healthy command
// is never stopped.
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

// termLeadTime returns how long before the end of the leases TERM is sent.
//
// If the store responds slowly, package pawl moves a lease's deadline earlier, to give the work more
// time to stop. KillAfter has the same purpose, and applying both in full would leave no time to
// renew. This function therefore subtracts the extra time from KillAfter. Measured from the lock's
// expiry in the store, TERM and KILL are still sent at least as early as with a fast store.
func (t Timing) termLeadTime(leases ...*pawl.Lease) time.Duration {
	return max(t.KillAfter-t.early(leases...), t.Margin/10) // never 0, so that SIGTERM is sent while the lease is still valid
}

// early returns how much earlier than usual the leases expire because of a slow store. With
// several leases, it returns the smallest such amount.
func (t Timing) early(leases ...*pawl.Lease) time.Duration {
	margin := leases[0].Margin()
	for _, l := range leases[1:] {
		margin = min(margin, l.Margin())
	}
	return max(0, margin-t.Usual)
}
