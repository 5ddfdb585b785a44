package record

import (
	"math"
	"slices"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/workers"
)

// A swap succeeds only if nobody has written since its load. So clients that write a key without a
// pause would keep a more distant client out for ever, and that client can't even tell them so.
//
// Therefore a busy key rests at the start of each second of the store's clock: acquires and
// withdrawals wait, while renewals and releases go on. A distant client needs a rest of up to three
// of its round trips. A rest decides nothing: to the store it is a request that comes later.
//
// The first part of a rest is for the holders of other clients. The second part is for clients
// that have not been able to join the queue, and those don't wait in it.
const (
	holderRest     = 200 * time.Millisecond
	lateHolderRest = 500 * time.Millisecond
	lasting        = 300 * time.Millisecond // a claim that has held for so long will need a renewal
	lateFor        = 5 * time.Second        // after that, the holder is dead or does not renew

	joinRest     = 50 * time.Millisecond
	longJoinRest = 200 * time.Millisecond
	longEvery    = 8 * time.Second
)

// A key is busy if its writes are less than busyGap apart on average, or busyTrips round trips.
// For a late renewal, lateGap suffices.
const (
	busyGap   = 25 * time.Millisecond
	busyTrips = 3
	lateGap   = 100 * time.Millisecond
)

// A traffic is how often a key is written, by all clients together.
type traffic struct {
	rate   float64   // writes a second; it rises at once, and falls by half in a second
	since  time.Time // the start of the measurement that is under way
	serial uint64    // of the record then
}

// note takes the serial of the latest record.
func (t *traffic) note(serial uint64) {
	d := time.Since(t.since)
	if d < holderRest {
		return
	}
	// A client of version 0.1.0 drops the serial. Then the writes can't be counted.
	if writes := serial - t.serial; t.serial != 0 && writes < maxSerialGap {
		t.rate = max(float64(writes)/d.Seconds(), t.rate*math.Exp2(-d.Seconds()))
	}
	t.since, t.serial = time.Now(), serial
}

func (t *traffic) closerThan(gap time.Duration) bool { return t.rate*gap.Seconds() >= 1 }

func (k *known) busy() bool { return k.traffic.closerThan(max(busyGap, busyTrips*k.trip())) }

// restLeft returns how long the key still rests when the store's clock shows clock, and whether
// it rests for a holder.
func (k *known) restLeft(clock time.Time) (left time.Duration, forHolder bool) {
	busy := k.busy()
	if !busy && !k.traffic.closerThan(lateGap) {
		return 0, false
	}
	wall := time.Duration(clock.UnixNano())
	now := wall + k.line.ahead
	rested := max(wall%time.Second, now-k.line.clock) // the key may have rested by itself
	left = k.restForHolders(now, busy) - rested
	forHolder = left > 0
	switch {
	case !busy || k.starves() || time.Since(k.rival) > longEvery:
	case wall%longEvery < time.Second:
		left += longJoinRest
	default:
		left += joinRest
	}
	return left, forHolder
}

// restForHolders returns how long the first part of a rest is at the time now of the line.
func (k *known) restForHolders(now time.Duration, busy bool) time.Duration {
	switch {
	case k.holderIsLate(now):
		return lateHolderRest
	case busy && k.anyOtherHolder(now, func(e *driver.Entry) bool { return now-e.Since >= lasting }):
		return holderRest
	}
	return 0
}

// holderIsLate reports whether a holder of another client should have renewed by the time now of the line.
func (k *known) holderIsLate(now time.Duration) bool {
	return k.anyOtherHolder(now, func(e *driver.Entry) bool {
		// A lease is renewed after about a third of its TTL, so two fifths are late.
		late := now - (e.Expires - e.Claim.TTL/5*3)
		return late > 0 && late < lateFor
	})
}

// anyOtherHolder reports whether match is true for a holder of another client that may still renew.
func (k *known) anyOtherHolder(now time.Duration, match func(*driver.Entry) bool) bool {
	for i := range k.line.Entries {
		if e := &k.line.Entries[i]; e.Held && !e.Kept && e.Expires > now && e.Claim.Grant.Token <= k.othersLast && match(e) {
			return true
		}
	}
	return false
}

// starves reports whether all swaps of k have failed for a second.
func (k *known) starves() bool { return !k.losing.IsZero() && time.Since(k.losing) >= time.Second }

// A resting is the answer to a request that shall come again after so long.
type resting time.Duration

func (resting) Error() string { return "the key rests" }

// A request rests only if it then has spareTime and spareTrips round trips left.
const (
	spareTime  = 100 * time.Millisecond
	spareTrips = 4
)

// dropResting answers the requests that have to wait for the end of a rest, and returns the others.
//
// A waiter whose caller gives up before then would write twice, to join and to leave, and the queue
// does not move in between. So in a rest for a holder it only tries, and takes no place.
func (k *known) dropResting(batch []*request, clock time.Time) []*request {
	left, forHolder := k.restLeft(clock)
	return slices.DeleteFunc(batch, func(r *request) bool {
		c := r.rests
		if r.onlyTries = false; left <= 0 || c == nil || r.lane == staying {
			return false
		}
		if r.lane == asking && !c.Queue && !k.hasRoom(*c, clock) {
			return false // a refusal writes nothing
		}
		if deadline, ok := r.ctx.Deadline(); ok && time.Until(deadline) < left+spareTime+spareTrips*k.trip() {
			stored := slices.ContainsFunc(k.line.Entries, func(e driver.Entry) bool { return e.Claim.ID == c.ID })
			givesUp := deadline.Sub(r.came) < min(c.TTL/4, 4*time.Second) // else it is the limit of one attempt of the client
			r.onlyTries = forHolder && !stored && givesUp
			return false
		}
		k.putOff(r, left)
		return true
	})
}

// hasRoom reports whether the line that k has would grant c when the store's clock shows clock.
func (k *known) hasRoom(c driver.Claim, clock time.Time) bool {
	l := k.line.clone()
	return l.Ready(c, l.at(clock))
}

// putOff tells r to come again after d.
func (k *known) putOff(r *request, d time.Duration) {
	k.mu.Lock()
	r.alone, r.applied = false, r.unsure()
	k.mu.Unlock()
	r.stall = stall{} // the store has not held it back meanwhile
	r.done <- resting(d)
}

// rest waits for d, and returns the answer to r if its caller leaves before.
func (r *request) rest(d time.Duration) error {
	err := workers.Sleep(r.ctx, d)
	if err == nil || r.unsure() { // then the outcome is unknown
		return err
	}
	return refused(err)
}
