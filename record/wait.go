package record

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/workers"
)

// The first waiter looks at the record at growing intervals, from firstLook to lastLook. It
// begins anew when somebody gets the lock. The second waiter looks half as often, and so
// on. A waiter that the store will wake looks every wokenLook, in case that is lost.
const (
	firstLook = time.Millisecond
	lastLook  = 100 * time.Millisecond
	wokenLook = time.Second
	rarely    = 2 * time.Second
)

// A pace has firstLook, lastLook and rarely for one backend. If the store will wake them, waiters
// further back look less often than every wokenLook, but at least once in woken.
type pace struct {
	first, last, rarely, woken time.Duration
	watchBringsRecord          bool // with each write
}

// Each waiter costs the store something for each look, and a watch of Objects may bring all of
// the record with each write. So a long queue could keep the store too busy for the holder.
//
// Therefore a waiter looks less often the slower the store is and the further back it stands. It
// does not watch Objects if the record would take more than watchBytes for it and all before it.
const (
	nearPlaces  = 2 // these wait as if they were alone
	watchBytes  = 512 << 10
	slowestLook = 4 // times pace.rarely
)

// Wait implements driver.Backend. It starts to watch before it loads the record, so it
// misses no change.
func (b *backend) Wait(ctx context.Context, c driver.Claim, h *driver.HeldError) error {
	k := b.memory.enter(seat{key: c.Key})
	defer b.memory.leave(k)
	if d := k.pauseLeft(c.ID); d > 0 {
		return workers.Sleep(ctx, d) // then it tries again to join the queue
	}
	if c.Queue && h != nil && h.Place == 0 { // the pause may be over already
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, maxBackoff)
		defer cancel()
	}
	turn, leave := k.waiters.Turn(c.ID)
	defer leave()
	if !k.waiters.AwaitShown(ctx, c) {
		return context.Cause(ctx)
	}
	var recent time.Duration
	watcher, watches := b.store.(Watcher)
	var woken <-chan struct{}
	look, last := b.pace.first, uint64(0)
	var before sight
	var stop func()
	unwatch := func() {
		if woken != nil {
			stop()
			woken = nil
		}
	}
	defer unwatch()
	far := h != nil && b.tooFarToWatch(k, h.Place)
	if far {
		recent = b.pace.first // the Acquire has just seen the record
	}
	for {
		if watches && woken == nil && !far {
			if woken, stop = watcher.Watch(c.Key, c.ID); woken != nil {
				recent = 0
			}
		}
		s, err := b.look(ctx, k, c, recent)
		if err != nil || s.ready {
			return err
		}
		wasFar := far
		if far = b.tooFarToWatch(k, s.place); wasFar && !far && watches {
			continue
		}
		if s.last != last {
			look, last = b.pace.first, s.last
		}
		d := min(max(look*time.Duration(s.place), s.halfway(before)), b.pace.rarely)
		before = s
		// The queue hardly moves faster than one place in two round trips.
		soonest := min(s.trip*time.Duration(2*max(0, s.place-nearPlaces)), slowestLook*b.pace.rarely)
		if far {
			unwatch()
			d = max(d, soonest)
		} else if s.queued && woken != nil {
			d = max(min(wokenLook*time.Duration(s.place), b.pace.woken), 4*soonest)
		}
		d = min(d/2+rand.N(d), max(s.expiry, soonest))
		recent = d / 2 // what others have seen meanwhile spares a load
		look = min(2*look, b.pace.last)
		timer := time.NewTimer(d)
		select {
		case <-turn:
			timer.Stop()
			return nil
		case _, open := <-woken:
			recent = 0
			timer.Stop()
			if !open {
				unwatch()
			} else {
				time.Sleep(s.afterCall())
			}
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return context.Cause(ctx)
		}
	}
}

// tooFarToWatch reports whether a waiter at place only polls.
func (b *backend) tooFarToWatch(k *known, place int) bool {
	return b.pace.watchBringsRecord && place > nearPlaces && int64(place)*k.size.Load() > watchBytes
}

// A sight is what a waiter needs to know of the line.
type sight struct {
	ready, queued bool
	place         int
	last          uint64        // token
	expiry        time.Duration // until the first claim ends
	trip          time.Duration // of a load
	at            time.Time
	busy          bool
}

// afterCall returns how long a waiter that was called puts off its load. On a busy key, the client
// that has released joins the queue again, and its swap reaches the store together with that load.
// If the load came first, the waiter's swap would fail. For a near store, a timer is too slow.
func (s sight) afterCall() time.Duration {
	if !s.busy || s.trip < 2*time.Millisecond {
		return 0
	}
	return min(s.trip/8, maxPause)
}

// halfway returns how long the waiter takes for half of its way to the head of the queue, if the
// queue moves as it has since before. A queue that stands still may move at any moment, but hardly
// faster than one place in four round trips.
func (s sight) halfway(before sight) time.Duration {
	if !s.queued || !before.queued {
		return 0
	}
	perPlace := s.at.Sub(before.at) / time.Duration(max(0, before.place-s.place)+1)
	return min(perPlace, 4*s.trip) * time.Duration(s.place-1) / 2
}

// look tells how c stands, by a record that is younger than recent or else loaded.
func (b *backend) look(ctx context.Context, k *known, c driver.Claim, recent time.Duration) (sight, error) {
	var s sight
	err := b.submit(ctx, c.Key, &request{lane: looking, recent: recent}, func(l *line, now driver.Instant) error {
		// An Acquire writes down that the clock was set back. Until then it stands still.
		s.ready, s.last = l.setBack || l.Ready(c, now), l.Last
		s.place, s.queued = l.place(c.ID)
		end, _ := l.NextExpiry() // without a claim c is ready
		s.expiry, s.trip, s.at = end-now.Clock, k.trip(), time.Now()
		s.busy = k.busy()
		return nil
	})
	if err != nil {
		return sight{}, err
	}
	return s, nil
}
