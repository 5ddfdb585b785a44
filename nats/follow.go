package nats

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl/record"
)

// After the answer to a write, a client must wake the next waiter, and check that the write was in
// time. If the server is distant, each takes another round trip. So the client sends both a moment
// behind the write, without waiting for the answer.
//
// They may overtake the write all the same. Then the waiter looks in vain, and the load shows the old
// record. So the client repeats the call after the answer, and the check if it has not seen its write.
//
// The bucket could republish each write instead, but then every waiter would get every record.
const (
	distant    = 2 * time.Millisecond // a round trip from which that pays
	followPart = 8                    // of a round trip is that moment
)

// A distance is the shortest of the recent round trips to the server, in nanoseconds.
type distance struct{ least atomic.Int64 }

// pays notes a round trip, and reports whether requests shall follow a write. They shall not if
// most of that trip was spent waiting for a processor, because they would only add to the work.
func (d *distance) pays(trip time.Duration) bool {
	least := time.Duration(d.least.Load())
	if least += least / 64; least == 0 || trip < least { // it rises, in case the server has moved
		least = trip
	}
	d.least.Store(int64(least))
	return least >= distant && trip < 2*least
}

// follow calls the waiter of w a moment from now, and loads the record if w has a deadline. Call
// answered when the write has ended. If wait is set, it returns the record, or else a zero one.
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
