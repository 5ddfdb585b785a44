package pace

import (
	"math/rand/v2"
	"time"
)

const (
	maxPause = 32 * time.Millisecond
	maxEager = 4
)

// A Failure describes an attempt whose requests must be retried.
type Failure struct {
	Began  time.Time
	Count  int  // the number of consecutive failed attempts
	Rival  bool // another client has written since Began
	Holder bool // one of the requests is OfHolder
}

// Retry implements Policy.
//
// If another client wrote first, a holder always retries immediately. Acquires and withdrawals do so
// only maxEager times, because if many clients race, each write would cost one request by every
// client. After that they pause for about as long as the attempt took. With growing pauses, a client
// that has lost would keep losing.
func (p *policy) Retry(now time.Time, f Failure) time.Duration {
	eager := f.Holder || f.Count <= maxEager || p.starves(now)
	racesAgain := f.Rival && eager
	if f.Count <= 1 || racesAgain {
		return 0
	}
	limit := min(time.Millisecond<<min(f.Count-1, 10), maxPause)
	if f.Rival {
		limit = min(limit, 2*now.Sub(f.Began))
	}
	return rand.N(limit)
}

const (
	rivalTrips = 200 // another client is assumed to still use the key for this many round trips after its write was seen
	yieldTrips = 4
)

// makeWay delays this client's next acquire by a few round trips, if the swap s has just freed the key
// and other clients use the key too. The other clients need a load and a swap to join the queue, while
// this client needs only a swap. Without the delay, a loop that locks and unlocks would always win.
func (p *policy) makeWay(now time.Time, s Swap) {
	if trip := now.Sub(s.Sent); s.Freed && now.Sub(s.Rival) < min(rivalTrips*trip, time.Second) {
		p.nextAcquire = now.Add(min(yieldTrips*trip, maxPause))
	}
}

// NextAcquire implements Policy.
func (p *policy) NextAcquire() time.Time { return p.nextAcquire }

// A round trip counts as slow if it takes more than TTL/slowPart. A holder then can't afford two round
// trips for one renewal.
const slowPart = 12

// ReadsAhead reports whether a holder whose swap took trip should read the store's clock before
// its next renewal.
func ReadsAhead(trip, ttl time.Duration) bool { return ttl > 0 && trip > ttl/slowPart }
