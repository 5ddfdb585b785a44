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
	manyBytes   = 32 << 10
	fewWrites   = 2 // if more pass during an attempt below farAttempt, the client is only far away
	farAttempt  = 500 * time.Millisecond
	backoffStep = 4 // each pause may be so many times longer than the one before
	maxBackoffs = 4 // then the pauses grow no more
	maxBackoff  = 20 * time.Second
)

// backOff lets the requests of batch pause, after their attempt has lost to so many writes of other
// clients. It returns those that begin again at once.
func (k *known) backOff(batch []*request, attempt time.Duration, writes uint64) []*request {
	crowded := len(k.line.Entries) >= manyClaims || k.line.holders() >= manyHolders || len(k.state) >= manyBytes
	distant := writes > fewWrites && attempt < farAttempt
	if k.traffic.closerThan(busyGap) || !crowded && (!k.starves() || distant) {
		return batch
	}
	limit := maxBackoff
	late := crowded && k.holderIsLate(time.Duration(k.now.UnixNano())+k.line.ahead)
	for _, r := range batch {
		if r.backoffs = min(r.backoffs+1, maxBackoffs); late && r.rests != nil {
			r.backoffs = maxBackoffs
		}
		limit = min(limit, k.longestBackoff(r, attempt))
	}
	if limit <= 0 {
		return batch
	}
	d := rand.N(limit)
	again := slices.DeleteFunc(batch, func(r *request) bool {
		pause := d
		deadline, ok := r.ctx.Deadline()
		spare := time.Until(deadline) - 2*attempt
		switch queues := r.lane == asking && r.rests.Queue; {
		case !ok || spare >= 2*(d+attempt): // the next attempt may be slower
		case queues && !k.hasRoom(*r.rests, k.now):
			k.notePause(r.id, d)
			r.onlyReads = true
			return false
		case queues && crowded:
			k.notePause(r.id, d)
		case spare <= 0:
			return false
		default:
			pause = rand.N(min(limit, spare))
		}
		k.putOff(r, pause)
		return true
	})
	if len(again) == 0 {
		k.forget() // after the pause a swap of this record would fail again
	}
	return again
}

// longestBackoff returns how long r may pause. A waiter must be back before its turn comes. A holder
// pauses only for the sake of the other holders.
func (k *known) longestBackoff(r *request, attempt time.Duration) time.Duration {
	attempts := 1
	for range r.backoffs {
		attempts *= backoffStep
	}
	if r.rests == nil {
		return min(time.Duration(min(attempts, 2*(k.line.holders()-1)))*attempt, r.ttl/8)
	}
	if place, queued := k.line.place(r.rests.ID); queued {
		attempts = min(attempts, 2*(place-nearPlaces))
	}
	if r.lane == asking && !r.rests.Queue && !k.hasRoom(*r.rests, k.now) {
		return 0 // a refusal writes nothing
	}
	return min(time.Duration(attempts)*attempt, r.rests.TTL/3)
}

// notePause lets a pause of the claim id outlast its request, unless the claim has a place.
func (k *known) notePause(id string, d time.Duration) {
	if _, queued := k.line.place(id); queued {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.pauses == nil {
		k.pauses = make(map[string]time.Time)
	}
	k.pauses[id] = time.Now().Add(d)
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
