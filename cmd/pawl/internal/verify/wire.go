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

// A Fault is a kind of failure that a run injects.
type Fault string

// The faults. Pause affects a client, and the others affect its wire.
const (
	Pause  Fault = "pauses"          // the client sleeps between a grant and its use, until the lease has expired
	Delay  Fault = "delays"          // requests and responses arrive late
	Loss   Fault = "lost replies"    // the store executes the request, but the response is lost
	Outage Fault = "cut connections" // no traffic gets through
)

// errBroken is the error of a request that was lost on a wire.
var errBroken = errors.New("the connection was cut on purpose")

// A Wire is the connection from one process to one server, into which a run injects faults.
type Wire struct {
	Net wire.Wire // injects the faults if the store is reached over a network

	mu     sync.Mutex
	faults activeFaults  // guarded by mu
	struck map[Fault]int // how many requests each fault has affected, not counting those on Net; guarded by mu
}

// activeFaults are the faults that a wire is currently injecting.
type activeFaults struct {
	request, reply time.Duration // the added latency in each direction
	lose, cut      bool
}

// Backend wraps b, so that its requests suffer the faults of w. It is for stores that need no network,
// because they are in this process or on the local disk.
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
		// Cut the connections when an outage begins. Also cut them when a period of dropped responses
		// ends, because a byte stream with a gap is unusable.
		w.Net.Cut()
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

// hits returns how often each fault has taken effect on w.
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

// fail injects random faults into w until ctx is done, and then heals it.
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
			workers.Sleep(ctx, within(1.5)) // sometimes longer than a lease
		default:
			w.set(activeFaults{request: within(0.3), reply: within(0.7)})
			workers.Sleep(ctx, within(2))
		}
	}
}

// faultyBackend wraps a backend, and injects a wire's faults into its requests.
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

// exchange calls request, subject to the current faults of w. A delayed request may reach the store
// after its sender has given up. The request's deadline has then passed, so the store must reject the
// request.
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
