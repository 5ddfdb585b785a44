package driver

import (
	"time"
)

// Traits describe a backend's guarantees and limits. The conformance suite tests each guarantee
// that a backend declares, in its subtests Fencing, Durability, Fairness, Counting, Blocks,
// Downgrade and Traits.
type Traits struct {
	Name     string        // the store's name in errors: "redis", "memory"
	Fencing  bool          // each grant on a key has a greater token than all earlier ones
	Durable  bool          // grants survive a crash of the store
	Fair     bool          // no claim passes an earlier waiter that it would delay; shares that fit together may be granted in any order
	Counting bool          // shared locks are supported: capacities other than 1 are enforced exactly
	Blocks   bool          // a grant reserves as many tokens as [Claim].Block requests
	Punctual bool          // Acquire, Renew and Release return by their context's deadline, even if the store hangs
	MinTTL   time.Duration // a shorter TTL is [ErrInvalid]
	MaxTTL   time.Duration // a longer TTL is [ErrInvalid]

	// Pace, unless it is 0, makes a holder with a longer TTL renew as often as if this were its TTL. It
	// then learns soon enough that the store has lost its claim.
	Pace time.Duration

	Downgrade bool // a granted claim can shrink atomically, without being released: see [Backend.Acquire]

	// These two fields shorten the period of a pawl.Once, so that its key is free for the next run.
	TTLStep    time.Duration // the store rounds a TTL up to a multiple of this; 0 if it is exact to a millisecond
	LateExpiry time.Duration // how long after its TTL a claim may still block the key; 0 if that is negligible

	// ConcurrentAttempts is how many Acquire calls one client should have in flight. Further calls
	// wait in the client, and their request timeouts start only when they are sent. Calls for a claim
	// that is already in the store's queue are exempt. 0 means no limit.
	ConcurrentAttempts int

	// BatchesByKey says that the backend merges concurrent Acquire calls for one key into shared
	// requests. All those calls together count as one towards ConcurrentAttempts.
	BatchesByKey bool

	// AsksEveryHolder says that the store keeps a release request for each holder of a key, so that
	// Revoke never returns [ErrNoticeLimit].
	AsksEveryHolder bool

	// MaxTTLHint names the setting that limits MaxTTL, and says what to do about it. Errors for a
	// longer TTL or period include it. It may be empty.
	MaxTTLHint string

	// ConcurrentWithdrawals is how many unanswered Acquire attempts one client should withdraw
	// concurrently. When the store stalls, every attempt in flight needs a withdrawal, so set this
	// limit if ConcurrentAttempts is high or unlimited. 0 means no limit.
	ConcurrentWithdrawals int

	// SingleRoundTrip says that an Acquire of a held key always takes one round trip, and never slows
	// down other clients' grants. If it is set, a semaphore's waiter in a long queue sends one last
	// Acquire without [Claim].Queue shortly before its deadline, which takes it out of the queue.
	// Permits then go to callers that are still waiting.
	// Don't set it if requests compete to write one record.
	SingleRoundTrip bool

	// CostlyWrites says that a grant and its release cost more than they save if the key is only given
	// back. A pawl.Multi then takes its keys in order from the start, and holds the earlier ones while
	// it waits.
	CostlyWrites bool

	// WaitersHoldBack says that a client with a queued claim keeps away from a key whose holder the store
	// has lost. A waiting pawl.Multi then always queues, and neither pauses nor waits in its process.
	// Package record sets it.
	WaitersHoldBack bool
}

// TooLong returns the error for a field whose value exceeds t.MaxTTL. It adds t.MaxTTLHint to why.
func (t Traits) TooLong(field, why string) error {
	if t.MaxTTLHint != "" {
		why += ". " + t.MaxTTLHint
	}
	return &FieldError{field, why}
}

// Facts are what a server reports about itself. A quorum uses them to check that its nodes are
// independent servers. A field is empty if the server does not report it.
type Facts struct {
	Server  string // identifies the running server; a restart may change it
	Replica bool   // the server is a replica of another one
	Cluster bool   // the server belongs to a cluster, which can move keys to other servers
	Config  string // the quorum configuration stored on the server; the first one written stays, see quorum.Node
}
