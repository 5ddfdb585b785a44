package pace

import (
	"math/rand/v2"
	"time"
)

const (
	maxPause = 32 * time.Millisecond
	maxEager = 4
)

// A Failure is an attempt whose requests have to begin again.
type Failure struct {
	Began  time.Time
	Count  int  // of such attempts in a row
	Rival  bool // another client has written since Began
	Holder bool // one of the requests is OfHolder
}

// Retry implements Policy.
//
// If another client was faster, a holder always begins again at once. Acquires and withdrawals do
// so maxEager times: if many clients race, each write would cost a request of all of them. Then
// they pause about as long as the attempt: with growing pauses a client that has lost would go on losing.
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
	rivalTrips = 200 // for so many round trips another client is taken to be still there
	yieldTrips = 4
)

// makeWay lets the next acquire wait for a few round trips, if a swap has just left the key
// free and other clients use it too. They need a load and a swap to join the queue, and we only
// a swap. So a loop that locks and unlocks would always be faster.
func (p *policy) makeWay(now time.Time, s Swap) {
	if trip := now.Sub(s.Sent); s.Freed && now.Sub(s.Rival) < min(rivalTrips*trip, time.Second) {
		p.nextAcquire = now.Add(min(yieldTrips*trip, maxPause))
	}
}

// NextAcquire implements Policy.
func (p *policy) NextAcquire() time.Time { return p.nextAcquire }

// slowPart of its TTL is a round trip of which a holder can't afford two for one renewal.
const slowPart = 12

// ReadsAhead reports whether a holder whose swap took trip should read the store's clock before
// its next renewal.
func ReadsAhead(trip, ttl time.Duration) bool { return ttl > 0 && trip > ttl/slowPart }
