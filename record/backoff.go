package record

import (
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/pawlock/pawl/driver"
)

// Of all clients that have loaded one version of a record, only one can swap it. If the others
// begin again at once, each write costs an attempt of all of them. That makes the store slower, so
// still more clients collide, and at last no holder can renew.
//
// Therefore a request that has lost a swap on a slow store backs off, if the key has many claims or
// its client has lost for a second. Its pauses are multiples of its last attempt, so they grow with
// the load of the store. A pause decides nothing: to the store it is a request that comes later.
const (
	manyClaims  = 48
	manyHolders = 8
	backoffStep = 4 // each pause may be so many times longer than the one before
	maxBackoffs = 4 // then the pauses grow no more
	maxBackoff  = 20 * time.Second
)

// backOff lets the requests of batch pause, after their attempt has lost to another client. It
// returns those that begin again at once.
func (k *known) backOff(batch []*request, attempt time.Duration) []*request {
	crowded := len(k.line.Entries) >= manyClaims || k.line.holders() >= manyHolders
	if k.traffic.closerThan(busyGap) || !crowded && !k.starves() {
		return batch // on a fast store, rests let each client write
	}
	limit := maxBackoff
	for _, r := range batch {
		r.backoffs = min(r.backoffs+1, maxBackoffs)
		limit = min(limit, k.longestBackoff(r, attempt))
	}
	if limit <= 0 {
		return batch
	}
	d := rand.N(limit)
	again := slices.DeleteFunc(batch, func(r *request) bool {
		pause := d
		switch deadline, ok := r.ctx.Deadline(); {
		case !ok || time.Until(deadline) >= 2*(d+2*attempt): // the next attempt may be slower
		case r.lane != asking || !r.rests.Queue:
			pause = rand.N(max(attempt, time.Until(deadline)-2*attempt))
		default:
			if _, queued := k.line.place(r.id); !queued {
				k.notePause(r.id, time.Now().Add(d))
			}
			if r.onlyReads = !k.hasRoom(*r.rests, k.now); r.onlyReads {
				return false
			}
		}
		k.putOff(r, pause)
		return true
	})
	if len(again) == 0 {
		k.forget() // after the pause a swap of this record would fail again
	}
	return again
}

// longestBackoff returns how long r may pause. A waiter whose turn it is never pauses. A holder
// pauses only for the sake of the other holders.
func (k *known) longestBackoff(r *request, attempt time.Duration) time.Duration {
	attempts := 1
	for range r.backoffs {
		attempts *= backoffStep
	}
	if r.rests == nil {
		return min(time.Duration(min(attempts, 2*(k.line.holders()-1)))*attempt, r.ttl/8)
	}
	if _, queued := k.line.place(r.id); queued && r.granted {
		return 0
	}
	if r.lane == asking && !r.rests.Queue && !k.hasRoom(*r.rests, k.now) {
		return 0 // a refusal writes nothing
	}
	return min(time.Duration(attempts)*attempt, r.rests.TTL/3)
}

// notePause lets the pause of the claim id, which has no place, outlast its request.
func (k *known) notePause(id string, end time.Time) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.pauses == nil {
		k.pauses = make(map[string]time.Time)
	}
	k.pauses[id] = end
}

// pauseLeft returns what is left of the pause of the claim id, and forgets those that are over.
func (k *known) pauseLeft(id string) time.Duration {
	k.mu.Lock()
	defer k.mu.Unlock()
	if end, ok := k.pauses[id]; ok && time.Now().Before(end) {
		return time.Until(end)
	}
	maps.DeleteFunc(k.pauses, func(_ string, end time.Time) bool { return !time.Now().Before(end) })
	return 0
}

// holders counts the claims that hold and may renew.
func (l *line) holders() (n int) {
	for i := range l.Entries {
		if e := &l.Entries[i]; e.Held && !e.Kept {
			n++
		}
	}
	return n
}

// refusal returns the answer to an Acquire of c for which l has no room, and leaves l as it is.
func (l *line) refusal(c driver.Claim, now driver.Instant) error {
	_, c.Queue = l.place(c.ID)
	_, err := l.clone().Acquire(c, now)
	return err
}
