package open_test

import (
	"cmp"
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/internal/testkit/polltest"
)

var (
	loadFactor = flag.Float64("load", 0.5, "BenchmarkRecovery: the arrival rate, as a fraction of the capacity")
	attempts   = flag.Int("attempts", 0, "BenchmarkRecovery: the ConcurrentAttempts of each client")
	longest    = flag.Int("longest", 7, "BenchmarkRecovery: the longest recovery to wait for, in seconds")
)

// The schedule of a row, in seconds. The leaders' first renewal falls into the freeze.
const (
	freezeAt  = 5
	thawAt    = freezeAt + 8
	stableFor = 3 // so many good seconds in a row show a recovery
)

const (
	fleetClients     = 4
	leadersPerClient = 5
	semaphoreSize    = 16
	capacityCallers  = 64
	maxCallers       = 20_000 // at a time. Further arrivals count as not served
	callerDeadline   = 3 * time.Second
	servedWithin     = time.Second
)

// The loads, which callers take in turn.
const (
	newKeys = iota
	readLock
	semaphore
	loads
)

// BenchmarkRecovery prints a Markdown table of how each store recovers from a freeze under load.
// It is in this package because only the CLI's module can open every store. Pass -benchtime=1x.
//
// Callers take a new key, the read lock and the semaphore in turn, and release immediately. The
// capacity is the rate of capacityCallers that run back to back. The time before freezeAt is the
// control. A load has recovered when 99 % of its callers are again served within servedWithin.
func BenchmarkRecovery(b *testing.B) {
	fmt.Println("| store | callers per second | control: served | control: new connections | recovery in seconds: new keys, read lock, semaphore | lost leases | new connections |")
	fmt.Println("|---|---|---|---|---|---|---|")
	for _, row := range recoveryRows() {
		b.Run(row.name, func(b *testing.B) {
			runtime.GC()
			store := row.start(b)
			fmt.Printf("| %s | %s |\n", row.name, measureRecovery(b, openFleet(b, store), store))
		})
	}
}

// measureRecovery returns the cells of a row.
func measureRecovery(b *testing.B, f *fleet, store freezable) string {
	a := &arrivals{fleet: f, rate: store.rate}
	if a.rate == 0 {
		f.capacity(500 * time.Millisecond) // warms up the server and the pools
		a.rate = f.capacity(1500*time.Millisecond) * *loadFactor
	}
	if a.rate <= 0 {
		b.Fatal("no caller was served while the capacity was measured: is the machine busy?")
	}
	leases := f.elect(b)
	elected := time.Now()
	ctx, cancel := context.WithCancel(b.Context())
	defer a.callers.Wait()
	defer cancel()

	f.dials.Store(0)
	a.began = time.Now()
	a.runUntil(ctx, freezeAt)
	controlDials := f.dials.Swap(0)
	thaw := store.freeze(b)
	a.runUntil(ctx, thawAt)
	thaw()

	atRisk := func(l *pawl.Lease) bool { return l.Valid() && l.Deadline().Before(elected.Add(pawl.DefaultTTL)) }
	var recovery [loads]int
	undecided := func(elapsed int) bool {
		return slices.ContainsFunc(recovery[:], func(r int) bool { return r <= *longest && elapsed < r+stableFor })
	}
	for end := thawAt; undecided(end-thawAt) || slices.ContainsFunc(leases, atRisk); {
		end++
		a.runUntil(ctx, end+1) // the callers before end are now served, or late
		for load := range loads {
			if t := &a.tallies[end-1][load]; 100*t.served.Load() < 99*t.arrived {
				recovery[load] = end - thawAt
				if testing.Verbose() {
					b.Logf("second %d, load %d: %d of %d served, %d callers active, %d new connections", end-thawAt, load, t.served.Load(), t.arrived, a.active.Load(), f.dials.Load())
				}
			}
		}
	}
	seconds := func(load int) string {
		if load >= f.loads {
			return "–"
		}
		if recovery[load] > *longest {
			return fmt.Sprint(">", *longest)
		}
		return fmt.Sprint(recovery[load])
	}
	lost := len(slices.DeleteFunc(leases, (*pawl.Lease).Valid))
	control := a.percentServed(freezeAt - 1) // later callers can meet the freeze
	return fmt.Sprintf("%.0f | %d %% | %d | %s, %s, %s | %d | %d",
		a.rate, control, controlDials, seconds(newKeys), seconds(readLock), seconds(semaphore), lost, f.dials.Load())
}

// A fleet is several clients of one store, each with its own connections.
type fleet struct {
	clients []*pawl.Client
	loads   int // how many of them the store supports
	dials   atomic.Int64
}

func openFleet(b *testing.B, store freezable) *fleet {
	f := &fleet{loads: loads}
	for range fleetClients {
		u, err := open.Parse(store.url)
		noError(b, err)
		u.Dial = f.dial
		for _, node := range u.Nodes { // Redlock, which has no shared locks
			node.Dial, f.loads = f.dial, 1
		}
		backend, err := u.Open()
		noError(b, err)
		b.Cleanup(func() { backend.Close() })
		client, err := pawl.New(backend, &pawl.Options{ConcurrentAttempts: cmp.Or(*attempts, store.attempts)})
		noError(b, err)
		f.clients = append(f.clients, client)
	}
	b.Cleanup(func() {
		var closing sync.WaitGroup // on a jammed store, each takes seconds
		for _, client := range f.clients {
			closing.Go(func() { client.Close() })
		}
		closing.Wait()
	})
	for n := range fleetClients * loads {
		polltest.UntilNil(b, "the first locks", func() error { return f.call(b.Context(), n, func() {}) })
	}
	return f
}

func (f *fleet) dial(ctx context.Context, network, address string) (net.Conn, error) {
	f.dials.Add(1)
	return new(net.Dialer).DialContext(ctx, network, address)
}

// call is the nth caller. It acquires its lock, calls granted, and releases the lock.
func (f *fleet) call(ctx context.Context, n int, granted func()) error {
	var lock *pawl.Lock
	switch client := f.clients[n/f.loads%fleetClients]; n % f.loads {
	case newKeys:
		lock = client.Mutex(rand.Text())
	case readLock:
		lock = client.ReadLock("read")
	case semaphore:
		lock = client.Semaphore("semaphore", semaphoreSize)
	}
	wait, cancel := context.WithTimeout(ctx, callerDeadline)
	defer cancel()
	lease, err := lock.Acquire(wait)
	if err != nil {
		return err
	}
	granted()
	return lease.Release(ctx)
}

// capacity returns the locks per second of callers that run back to back for d. It measures the mix
// of the loads, because half of each load's own capacity would add up to more than the store has.
func (f *fleet) capacity(d time.Duration) float64 {
	var called, granted atomic.Int64
	var callers sync.WaitGroup
	began := time.Now()
	for range capacityCallers {
		callers.Go(func() {
			for time.Since(began) < d {
				_ = f.call(context.Background(), int(called.Add(1)), func() { granted.Add(1) })
			}
		})
	}
	callers.Wait()
	return float64(granted.Load()) / time.Since(began).Seconds()
}

func (f *fleet) elect(b *testing.B) (leases []*pawl.Lease) {
	for n := range fleetClients * leadersPerClient {
		lease, err := f.clients[n%fleetClients].Election(fmt.Sprint("leader-", n)).Campaign(b.Context())
		noError(b, err)
		leases = append(leases, lease)
	}
	return leases
}

// arrivals are callers that come at a fixed rate, whether or not earlier ones were served.
type arrivals struct {
	fleet   *fleet
	rate    float64 // per second
	began   time.Time
	next    int // the number of the next caller
	active  atomic.Int64
	callers sync.WaitGroup
	tallies []*[loads]tally // by the second of arrival
}

type tally struct {
	arrived int64
	served  atomic.Int64
}

// runUntil starts the callers that are due before second. A caller's latency counts from when it was
// due, so a generator that falls behind hides nothing.
func (a *arrivals) runUntil(ctx context.Context, second int) {
	for len(a.tallies) < second {
		a.tallies = append(a.tallies, new([loads]tally))
	}
	for end := time.Duration(second) * time.Second; ; a.next++ {
		n, due := a.next, time.Duration(float64(a.next)/a.rate*float64(time.Second))
		time.Sleep(min(due, end) - time.Since(a.began))
		if due >= end {
			return
		}
		t := &a.tallies[due/time.Second][n%a.fleet.loads]
		if t.arrived++; a.active.Load() >= maxCallers {
			continue
		}
		a.active.Add(1)
		a.callers.Go(func() {
			defer a.active.Add(-1)
			_ = a.fleet.call(ctx, n, func() {
				if time.Since(a.began)-due <= servedWithin {
					t.served.Add(1)
				}
			})
		})
	}
}

// percentServed counts the callers of the first seconds, and rounds down.
func (a *arrivals) percentServed(seconds int) int64 {
	var arrived, served int64
	for second := range seconds {
		for load := range loads {
			arrived += a.tallies[second][load].arrived
			served += a.tallies[second][load].served.Load()
		}
	}
	return 100 * served / arrived
}

func noError(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}
