package driver

import (
	"cmp"
	"fmt"
	"time"
)

// A Pause is a time in which a server grants no new locks, because it may have lost some that are still in
// use. Holders can still renew and release.
//
// As an error, a *Pause matches [ErrRefused]. [State].Pauses lists the pauses of a store.
type Pause struct {
	Left    time.Duration // it ends after this time at the latest; 0 if it lasts until the server is reseeded
	AtLeast time.Duration // it can end before Left, but not before this
	Reason  PauseReason   // "" counts as [PauseExplicit]
}

// A PauseReason says why a server pauses.
type PauseReason string

// These are the reasons for a [Pause].
const (
	PauseExplicit  PauseReason = "explicit"  // the application has asked for a pause after every restart
	PauseNew       PauseReason = "new"       // the server has no trace of an earlier one
	PauseGrace     PauseReason = "grace"     // holders get time to find their locks again
	PauseAbsent    PauseReason = "absent"    // an earlier client has not come back
	PauseLost      PauseReason = "lost"      // a client has found a write missing
	PauseSnapshot  PauseReason = "snapshot"  // the server has loaded data of unknown age
	PausePartition PauseReason = "partition" // the earlier master may still be running
)

// String returns the reason as a clause for people.
func (r PauseReason) String() string {
	switch cmp.Or(r, PauseExplicit) {
	case PauseExplicit:
		return "the server is new, was restarted, failed over or flushed, and may have lost locks"
	case PauseNew:
		return "the server is new or empty, and waits to hear of earlier locks"
	case PauseGrace:
		return "the server was restarted or failed over, and waits for holders to check their locks"
	case PauseAbsent:
		return "the server was restarted or failed over, and waits until an earlier client is back or its locks have expired"
	case PauseLost:
		return "the server has lost writes in a restart or failover, and waits until all earlier locks have expired"
	case PauseSnapshot:
		return "the server was restarted from a snapshot that may lack locks, and waits until all earlier locks have expired"
	case PausePartition:
		return "the server has replaced a master that may still be running, and waits until all its locks have expired"
	}
	return string(r)
}

// Explicit reports whether the application has asked for the pause. A try never waits for such a pause.
func (p Pause) Explicit() bool { return cmp.Or(p.Reason, PauseExplicit) == PauseExplicit }

// String says for how long the server pauses, in whole seconds, and why.
func (p Pause) String() string {
	if p.Left == 0 {
		return fmt.Sprintf("in quarantine until it is reseeded: %v", p.Reason)
	}
	seconds := (p.Left + time.Second - 1).Truncate(time.Second)
	return fmt.Sprintf("in quarantine for %v more: %v", seconds, p.Reason)
}

// Error implements the error interface.
func (p *Pause) Error() string {
	if p.Reason == PauseNew {
		return p.String() + " (a test that starts its own server may set quarantine=off or NoQuarantine)"
	}
	return p.String()
}

// Unwrap returns [ErrRefused].
func (p *Pause) Unwrap() error { return ErrRefused }

// A PauseScope says which servers Inspect asks whether they pause. The zero value asks none.
type PauseScope int

// These are the values of [Query].Pauses.
const (
	ServerOfKey PauseScope = iota + 1
	AllServers
)
