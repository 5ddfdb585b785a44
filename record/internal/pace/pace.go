// Package pace advises package record on when to send requests to the store. It never decides who
// holds a lock: its advice only delays a request, or makes it ask for less.
//
// It reads no clock and does no I/O, so the caller passes the time. It never sees a record, only the
// summary in a [Key].
//
//   - A rest is a part of each second in which the acquires of a busy key wait: rest.go.
//   - A backoff is the pause of a request that has lost a swap on a crowded key: backoff.go.
//   - After any other lost swap, and after a release, there may be a short pause: retry.go.
//   - On a key that accepts one write a second, only a few waiters join the queue: throttle.go.
//   - Shares stop passing a waiter that has room but can't write: order.go.
//   - A waiter polls the record at intervals: waiter.go.
package pace

import "time"

// A Policy advises on one key. One goroutine at a time may use it.
type Policy interface {
	// Saw records the serial number of the latest record, which increases by one with each write.
	Saw(now time.Time, serial uint64)
	// Swapped records the outcome of a swap.
	Swapped(now time.Time, s Swap)
	// Throttle records how often the server rejected one swap as too busy while it still served reads.
	// The argument answers is the number of those rejections. The argument won says whether the swap
	// succeeded in the end.
	Throttle(now time.Time, answers int, won bool)

	// Before is called before an attempt, and returns one Advice for each request of batch. It
	// returns nil if all requests may proceed unchanged.
	Before(now time.Time, k Key, batch func() []Request) []Advice
	// After is like Before, but is called after the swap s has failed with a write conflict.
	After(now time.Time, k Key, s Swap, batch func() []Request) []Advice
	// InOrder reports whether shares must queue behind all waiters, even if they leave them room.
	// It is called only while a share waits.
	InOrder(now time.Time, k Key, h Head) bool
	// Retry returns the delay before retrying the requests that After did not delay.
	Retry(now time.Time, f Failure) time.Duration
	// NextAcquire returns the earliest time at which this client should send its next acquire. The
	// delay gives other clients a chance to write the record.
	NextAcquire() time.Time
	// Busy reports whether the key is written almost continuously. That is judged relative to the
	// argument trip, the round-trip time of this client's loads.
	Busy(trip time.Duration) bool
	// Throttled reports whether the server seems to accept only one write a second to the key.
	Throttled(now time.Time) bool
}

// New returns the policy for a key that this client has not used yet.
func New() Policy { return new(policy) }

type policy struct {
	traffic      traffic
	throttle     throttle
	losing       time.Time // when the current run of failed swaps began; zero if the last swap succeeded
	lastLost     time.Time
	nextAcquire  time.Time
	sharesQueued bool // InOrder has been called
	headID       string
	headSeen     time.Time // when InOrder first got headID
}

// A Key summarizes a key's record, and the contention on it.
type Key struct {
	Claims, Bytes int
	Holders       int           // the number of holders that may still renew
	Others        []Hold        // the unexpired holders that may still renew, and belong to other clients
	Clock         time.Duration // the store's time, as a duration since 1970
	Quiet         time.Duration // the time since the last write
	Trip          time.Duration // the round-trip time of the last load
	Rival         time.Time     // when a load last showed that another client had written the record
}

// A Hold describes one holder of a key. Age is the time since its grant, and Left is the time until it
// expires.
type Hold struct{ Age, Left, TTL time.Duration }

// A Swap is a conditional write to which the store has responded.
type Swap struct {
	Sent   time.Time
	Rival  time.Time // as in Key
	Won    bool
	Freed  bool   // the swap removes the key's last claim
	Writes uint64 // for a lost swap: how many writes of other clients came first
}

// A Kind classifies a request. It determines how long the request may be delayed.
type Kind int

// The kinds of requests.
const (
	OfHolder   Kind = iota // a renewal, a downgrade, a release or a revocation
	Withdrawal             // the release of a claim without a grant
	Acquire
	Staying // the acquire of a waiter in the backlog, which needs no swap
)

// A Request describes a call that is waiting for its result.
type Request struct {
	Kind     Kind
	TTL      time.Duration
	Came     time.Time
	Deadline time.Time // zero if it has none
	Backoffs int       // the value of Backoffs in the request's last Advice

	Queue  bool // the claim joins the queue if it can't be granted
	Room   bool // the claim could be granted, according to the client's cached record
	Stored bool // the client's cached record already contains the claim
	Place  int  // the claim's position in the queue; 1 is next
}

// isRefusal reports whether r will be refused without a write.
func (r Request) isRefusal() bool { return r.Kind == Acquire && !r.Queue && !r.Room }

// An Advice says how to delay or restrict one request. The zero value lets it proceed.
type Advice struct {
	Wait      time.Duration // the delay before the request is retried
	ClaimWait time.Duration // the delay before any further request of the same claim
	OnlyTries bool          // in this attempt, the request does not join the queue
	OnlyReads bool          // from now on, the request neither joins the queue nor renews its place there
	Backoffs  int           // how often the request has backed off
}

// Saw implements Policy.
func (p *policy) Saw(now time.Time, serial uint64) {
	p.traffic.note(now, serial)
	p.throttle.saw(now, serial)
}

// Swapped implements Policy.
func (p *policy) Swapped(now time.Time, s Swap) {
	if s.Won {
		p.losing = time.Time{}
		p.makeWay(now, s)
		return
	}
	if p.losing.IsZero() || s.Sent.Sub(p.lastLost) > MaxBackoff {
		p.losing = s.Sent
	}
	p.lastLost = now
}

// starves reports whether all swaps have failed for a second.
func (p *policy) starves(now time.Time) bool {
	return !p.losing.IsZero() && now.Sub(p.losing) >= time.Second
}
