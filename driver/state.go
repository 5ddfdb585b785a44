package driver

import (
	"slices"
	"time"
)

// A Notice is a message to the holder of a claim.
type Notice struct {
	Force bool      // the claim was force-released; if false, the holder is only asked to release it
	By    string    // the sender
	Why   string    // the reason, in the sender's words
	At    time.Time // when the notice was left, on the store's clock

	// Holder is the ID of that claim. It is set only in [State].Notices, and is no part of a stored notice.
	Holder string `json:"-"`
}

// A Holder describes a claim that holds a key or waits for it, as other clients see it.
type Holder struct {
	Claim                 // Grant.Token is 0 for a waiter; Label is empty if the store has no label for the claim
	Held    bool          // true for a holder, false for a waiter
	Foreign bool          // written by a program other than pawl: ID is the raw stored value
	Left    time.Duration // time until the claim expires unless renewed; negative if it never expires
	Age     time.Duration // time since the grant or, for a waiter, since it joined the queue; negative if unknown

	// Done means that the holder has released the claim with [Claim].Keep set, as at the end of a job
	// that runs once per period. The key stays locked for the time given in Left.
	Done bool

	// Only List sets these two, so that its caller needs no further request for each key.
	Waiting   int    // the number of waiters for the key, as in [State]
	NextLabel string // the Label of the first of them
}

// A Query says what Inspect reads.
type Query struct {
	Limit      int  // the most holders and waiters to return
	AllowStale bool // the result decides nothing, so a replica or a cache may answer

	// The other fields ask for diagnostics, which take longer. A backend that has none ignores them.
	Blocker bool       // fill in [State].Blocker
	Servers bool       // wait for a quorum's slow servers too, and fill in [State].Servers
	Pauses  PauseScope // fill in [State].Pauses and Delay. The rest of the State may then be empty
	Queued  bool       // fill in [State].Queued, whatever the key. The rest of the State may then be empty
}

// State describes a key's holders and waiters, as returned by Inspect.
type State struct {
	Holders []Holder // the holders, and then the waiters in order of arrival
	Waiting int      // number of waiters, including those beyond Inspect's limit
	Last    uint64   // the last token granted on the key, 0 if none is known
	Notices []Notice // revocations that the store still remembers, newest last

	// These fields are set only if the [Query] asks for them.
	Blocker string      // a sentence on what keeps the key besides its holders, and how to end that
	Servers ServerCount // zero unless the store is a quorum
	Pauses  []Pause     // one for each server that grants no locks
	Delay   *Pause      // with Pauses: the pause that new locks wait for. It is nil while a quorum's majority grants
	Queued  []string    // on a store that can pause: up to Limit keys that have a queue. List omits those without a holder
}

// Listed returns the holders in s as [Backend.List] yields them.
func (s State) Listed() []Holder {
	holders, next := s.Holders, ""
	if i := slices.IndexFunc(s.Holders, func(h Holder) bool { return !h.Held }); i >= 0 {
		holders, next = s.Holders[:i], s.Holders[i].Label
	}

	holders = slices.Clone(holders)
	for i := range holders {
		holders[i].Waiting = s.Waiting
		holders[i].NextLabel = next
	}
	return holders
}

// A ServerCount says how many servers of a quorum have a lock.
type ServerCount struct{ Holding, All int }
