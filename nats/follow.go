package nats

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl/record"
)

// After a write is acknowledged, a client must wake the next waiter, and check that the write met its
// deadline. With a distant server, each step would take another round trip. The client therefore sends
// both requests shortly after the write, without waiting for its acknowledgement.
//
// The two requests may still reach the bucket before the write does. The woken waiter then polls in vain,
// and the deadline check loads the old record. The client therefore wakes the waiter again after the
// acknowledgement, and repeats the check if the loaded record did not show its write.
//
// The bucket could republish each write instead, but then every waiter would get every record.
const (
	distant    = 2 * time.Millisecond // sending the wake-up and the deadline check early pays off only if a round trip takes at least this long
	followPart = 8                    // those two requests are sent 1/followPart of a round trip after the write
)

// A distance tracks the shortest recent round trip to the server, in nanoseconds.
type distance struct{ least atomic.Int64 }

// pays records the round-trip time trip. It reports whether the two requests that follow a write (the
// wake-up and the deadline check) should be sent without waiting for the write's acknowledgement.
//
// The result is false for a nearby server. It is also false if trip is at least twice the shortest
// round trip: most of trip was then spent waiting for a CPU, and extra requests would only add load.
func (d *distance) pays(trip time.Duration) bool {
	least := time.Duration(d.least.Load())
	if least += least / 64; least == 0 || trip < least { // let the minimum drift upwards, in case the server is now further away
		least = trip
	}
	d.least.Store(int64(least))
	return least >= distant && trip < 2*least
}

// follow schedules the requests that follow the write w, so that they need not wait for its
// acknowledgement. After a short delay it wakes the waiter w.Wakes. If w has a deadline, it also loads
// the record, so that the caller can check that the write met the deadline.
//
// follow returns a function, which the caller must call once the write has returned. If that function's
// argument wait is true and the load has started, it waits for the load and returns the record. Otherwise
// it returns a zero record.
func (s *store) follow(ctx context.Context, v *view, key string, w record.Write) (answered func(wait bool) record.Record) {
	if !v.follows {
		return func(bool) record.Record { return record.Record{} }
	}
	loaded := make(chan record.Record, 1)
	timer := time.AfterFunc(v.trip/followPart, func() {
		defer close(loaded)
		s.wake(w.Wakes)
		if w.Before.IsZero() {
			return
		}
		if r, err := s.load(ctx, key, peek); err == nil {
			loaded <- r
		}
	})
	return func(wait bool) record.Record {
		if timer.Stop() || !wait {
			return record.Record{}
		}
		return <-loaded
	}
}
