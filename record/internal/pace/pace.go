// Package pace advises package record when to ask the store. It decides nothing about who holds: to
// the store, each advice only makes a request come later, or ask for less.
//
// It has no clock and does no I/O, so each call is told the time. It never sees a record, only
// the numbers of a [Key].
//
//   - A rest is a moment in each second in which the acquires of a busy key wait: rest.go.
//   - A backoff is the pause of a request that has lost a swap in a crowd: backoff.go.
//   - After any other lost swap, and after a release, there may be a short pause: retry.go.
//   - On a key that takes one write a second, only a few waiters get a place: throttle.go.
//   - Shares stop passing a waiter that has room but can't write: order.go.
//   - A waiter looks at the record at intervals: waiter.go.
package pace

import "time"

// A Policy advises on one key. One goroutine at a time may use it.
type Policy interface {
	// Saw takes the serial of the latest record, which rises by one with each write.
	Saw(now time.Time, serial uint64)
	// Swapped takes the outcome of a swap.
	Swapped(now time.Time, s Swap)
	// Throttle takes how often the server was too busy for a swap, although it served reads.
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
	// NextAcquire returns until when acquires leave the record to other clients.
	NextAcquire() time.Time
	// Busy reports whether the key is written without a pause, for a client whose load takes trip.
	Busy(trip time.Duration) bool
	// Throttled reports whether the server seems to take only one write a second to the key.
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

// A Key is how much a key is in demand.
type Key struct {
	Claims, Bytes int
	Holders       int           // that may renew
	Others        []Hold        // those of them that are live, and belong to other clients
	Clock         time.Duration // of the store, since 1970
	Quiet         time.Duration // since the last write
	Trip          time.Duration // of the last load
	Rival         time.Time     // when a load last showed that another client had written the record
}

// A Hold has the times of one holder.
type Hold struct{ Age, Left, TTL time.Duration }

// A Swap is a write that the store has answered.
type Swap struct {
	Sent   time.Time
	Rival  time.Time // as in Key
	Won    bool
	Freed  bool   // it has removed the last claim
	Writes uint64 // of other clients, to which it has lost
}

// A Kind of request decides how long that may wait.
type Kind int

// The kinds of requests.
const (
	OfHolder   Kind = iota // a renewal, a downgrade, a release or a revocation
	Withdrawal             // the release of a claim without a grant
	Acquire
	Staying // the acquire of a waiter in the backlog, which needs no swap
)

// A Request is a call that waits for its answer.
type Request struct {
	Kind     Kind
	TTL      time.Duration
	Came     time.Time
	Deadline time.Time // zero if it has none
	Backoffs int       // of its last Advice

	Queue  bool // it wants a place if there is no room
	Room   bool // the record that the client has would grant it
	Stored bool // that record has its claim
	Place  int  // in the queue, and 1 is the next
}

// isRefusal reports whether r will be refused without a write.
func (r Request) isRefusal() bool { return r.Kind == Acquire && !r.Queue && !r.Room }

// An Advice is for one request. The zero value lets it go on.
type Advice struct {
	Wait      time.Duration // before the request begins again
	ClaimWait time.Duration // before any request of its claim does
	OnlyTries bool          // in this attempt it takes no place in the queue
	OnlyReads bool          // from now on it neither takes nor renews a place
	Backoffs  int           // how often it has backed off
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
