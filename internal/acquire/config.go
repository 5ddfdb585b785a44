package acquire

import (
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/retry"
)

// A Config is what does not change during a [Call].
type Config struct {
	Began     time.Duration
	TTL, Wait time.Duration // the client's options

	Waits          bool // true for Acquire, false for TryAcquire
	Timed          bool // the caller's context has a deadline
	Queues         bool // the claim joins the store's queue if the key is held
	Nested         bool // the caller already runs under a lease of the same key
	BehindOwnLease bool // a lease of the same client has blocked the caller

	IsOnce     bool
	OnceLimits *OnceLimits // or nil

	// Permits is how many such claims fit into the key, if the claim may leave a long queue early, and
	// otherwise 0. LaterLocks is how many more locks the caller needs after this one.
	Permits, LaterLocks int

	// A stand-in requests the key for other callers. If its first attempt has had no response for
	// LongSilence, the store hangs.
	StandIn     bool
	LongSilence time.Duration
}

// OnceLimits are the separate limits of a scheduled job, for a holder and for an outage.
type OnceLimits struct{ Holder, Outage time.Duration }

// LongestOutage returns for how long the call retries while the store fails.
//
// A context's deadline does not extend that time, as Wait does. It often covers a whole job, whose
// worker should not spend it on a store that is down.
func (c *Config) LongestOutage(storeKnown bool) time.Duration {
	switch {
	case c.OnceLimits != nil:
		return max(c.TTL, c.OnceLimits.Outage)
	case storeKnown:
		return max(c.TTL, c.Wait)
	}
	return c.TTL
}

// WouldGiveUp reports whether a call that is queued in its client, and has sent nothing, has spent as long
// in the outage as it would have retried by itself.
func (c *Config) WouldGiveUp(outage Answer, now Moment) bool {
	if c.Began > outage.Since || retry.Outwait(c.Timed, outage.Trouble) {
		return false
	}
	limit := c.LongestOutage(now.StoreKnown)
	if retry.Denied(outage.Trouble) {
		limit = c.TTL // see retry.Wait
	}
	return now.At-outage.Since >= limit
}

// leftForHolder returns how much longer the call may wait for the holder in held, whatever its deadline.
func (c *Config) leftForHolder(held *driver.HeldError, now Moment) time.Duration {
	if c.OnceLimits == nil {
		return Never
	}
	limit := c.OnceLimits.Holder
	// A busy SQLite file is reported as held, with an empty holder. That does not prove that the
	// job has run, so wait at least as long as for an outage.
	if h := &held.Holder; h.ID == "" && !h.Foreign {
		limit = max(limit, c.OnceLimits.Outage)
	}
	return limit - (now.At - c.Began)
}
