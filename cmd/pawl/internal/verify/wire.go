package verify

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/wire"
	"github.com/pawlock/pawl/internal/workers"
)

// A Fault is what clients meet on purpose.
type Fault string

// The faults. A pause is of the client, the others are of its wire.
const (
	Pause  Fault = "pauses"          // between the grant and its use, for longer than the grant lasts
	Delay  Fault = "delays"          // requests and replies come late
	Loss   Fault = "lost replies"    // the request is carried out, and nobody learns of it
	Outage Fault = "cut connections" // nothing passes
)

// errBroken is the error of a request that was lost on a wire.
var errBroken = errors.New("the connection was cut on purpose")

// A Wire is the way from one process to a server. It fails now and then.
type Wire struct {
	Net wire.Wire // for a store at the end of a network

	mu     sync.Mutex
	faults activeFaults  // guarded by mu
	struck map[Fault]int // how many requests each fault has hit outside of Net; guarded by mu
}

// activeFaults has the present faults of a wire.
type activeFaults struct {
	request, reply time.Duration // how much later they come
	lose, cut      bool
}

// Backend returns b at the end of the wire. It is for stores without a network, in this
// process or on its disk.
func (w *Wire) Backend(b driver.Backend) driver.Backend { return faultyBackend{b, w} }

func (w *Wire) now() activeFaults {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.faults
}

func (w *Wire) set(next activeFaults) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.faults.lose || next.cut {
		w.Net.Cut() // the rest would make no sense after a lost part
	}
	w.faults = next
	w.Net.Heal()
	w.Net.Delay(wire.Requests, next.request)
	w.Net.Delay(wire.Replies, next.reply)
	if next.lose {
		w.Net.Drop(wire.Replies)
	}
	if next.cut {
		w.Net.Refuse()
	}
}

func (w *Wire) hit(f Fault) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.struck == nil {
		w.struck = make(map[Fault]int)
	}
	w.struck[f]++
}

// hits returns what each fault has hit.
func (w *Wire) hits() map[Fault]int {
	w.mu.Lock()
	defer w.mu.Unlock()
	all, net := maps.Clone(w.struck), w.Net.Struck()
	if all == nil {
		all = make(map[Fault]int)
	}
	all[Delay] += net.Delayed[wire.Requests] + net.Delayed[wire.Replies]
	all[Loss] += net.Lost[wire.Replies]
	all[Outage] += net.Cut + net.Refused
	return all
}

// fail lets the wire fail now and then until ctx ends, and heals it.
func (w *Wire) fail(ctx context.Context, r *rand.Rand, ttl time.Duration) {
	within := func(share float64) time.Duration { return time.Duration(r.Float64() * share * float64(ttl)) }
	defer w.set(activeFaults{})
	for ctx.Err() == nil {
		w.set(activeFaults{})
		workers.Sleep(ctx, within(3))
		switch r.IntN(4) {
		case 0:
			w.set(activeFaults{lose: true})
			workers.Sleep(ctx, within(0.5))
		case 1:
			w.set(activeFaults{cut: true})
			workers.Sleep(ctx, within(1.5)) // now and then for longer than a grant lasts
		default:
			w.set(activeFaults{request: within(0.3), reply: within(0.7)})
			workers.Sleep(ctx, within(2))
		}
	}
}

// faultyBackend is a backend at the end of a wire.
type faultyBackend struct {
	driver.Backend
	wire *Wire
}

// Acquire implements driver.Backend.
func (d faultyBackend) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	return exchange(d.wire, func() (driver.Grant, error) { return d.Backend.Acquire(ctx, c) })
}

// Renew implements driver.Backend.
func (d faultyBackend) Renew(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	return exchange(d.wire, func() (driver.Grant, error) { return d.Backend.Renew(ctx, c) })
}

// Release implements driver.Backend.
func (d faultyBackend) Release(ctx context.Context, c driver.Claim) error {
	_, err := exchange(d.wire, func() (struct{}, error) { return struct{}{}, d.Backend.Release(ctx, c) })
	return err
}

// exchange sends a request over w. It may arrive after its sender has given up. Then the
// store must refuse it by its deadline.
func exchange[T any](w *Wire, request func() (T, error)) (T, error) {
	var none T
	before := w.now()
	if before.cut {
		w.hit(Outage)
		return none, errBroken
	}
	if before.request > 0 || before.reply > 0 {
		w.hit(Delay)
	}
	time.Sleep(before.request)
	answer, err := request()
	time.Sleep(before.reply)
	switch after := w.now(); {
	case before.lose || after.lose:
		w.hit(Loss)
		return none, errBroken
	case after.cut:
		w.hit(Outage)
		return none, errBroken
	}
	return answer, err
}
