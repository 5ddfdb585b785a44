package pawl_test

import (
	"context"
	"expvar"
	"fmt"
	"log"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/memory"
)

func ExampleClient_Inspect() {
	client, _ := pawl.New(memory.New(nil), &pawl.Options{Label: "billing"})
	defer client.Close()
	ctx := context.Background()
	lease, err := client.Mutex("invoice/42").Acquire(ctx)
	if err != nil {
		log.Fatal(err)
	}
	state, err := client.Inspect(ctx, "invoice/42")
	if err != nil {
		log.Fatal(err)
	}
	for _, h := range state.Holders {
		fmt.Println(h.Label, "holds:", h.Held, "its ID is the lease's:", h.ID == lease.ID())
	}
	fmt.Println(state.Waiting, "wait")
	// Output:
	// billing holds: true its ID is the lease's: true
	// 0 wait
}

func ExampleClient_List() {
	client, _ := pawl.New(memory.New(nil), &pawl.Options{Label: "billing"})
	defer client.Close()
	ctx := context.Background()
	for _, key := range []string{"invoice/1", "invoice/2", "report"} {
		if _, err := client.Mutex(key).Acquire(ctx); err != nil {
			log.Fatal(err)
		}
	}
	for holder, err := range client.List(ctx, "invoice/") {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(holder.Key, holder.Label)
	}
	// Unordered output:
	// invoice/1 billing
	// invoice/2 billing
}

// The old holder finds out at its next renewal. Until then, only a fencing token can stop its writes.
func ExampleClient_ForceRelease() {
	client, _ := pawl.New(memory.New(nil), &pawl.Options{Label: "operator"})
	defer client.Close()
	ctx := context.Background()
	stuck, err := client.With(pawl.Options{Label: "worker 7"}).Mutex("reindex").Acquire(ctx)
	if err != nil {
		log.Fatal(err)
	}
	state, err := client.Inspect(ctx, "reindex")
	if err != nil {
		log.Fatal(err)
	}
	for _, holder := range state.Holders {
		if holder.Held && holder.Label == "worker 7" { // by now, a healthy successor may hold the lock
			if err := client.ForceRelease(ctx, "reindex", holder.ID, "it hangs"); err != nil {
				log.Fatal(err)
			}
		}
	}
	fmt.Println(stuck.Renew(ctx))
	_, err = client.Mutex("reindex").TryAcquire(ctx)
	fmt.Println("free:", err == nil)
	// Output:
	// pawl: hold "reindex" (memory): lost: forced by operator (it hangs)
	// free: true
}

func ExampleLease_ID() {
	client, _ := pawl.New(memory.New(nil), nil)
	defer client.Close()
	ctx := context.Background()
	lease, err := client.Mutex("k").Acquire(ctx)
	if err != nil {
		log.Fatal(err)
	}
	state, err := client.Inspect(ctx, lease.Key())
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(state.Holders[0].ID == lease.ID())
	// Output: true
}

func ExampleLease_Key() {
	client, _ := pawl.New(memory.New(nil), nil)
	defer client.Close()
	lease, err := client.Mutex("invoice/42").Acquire(context.Background())
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(lease.Key())
	// Output: invoice/42
}

// Log all events, and count those that you want to alert on.
func ExampleObserver() {
	observer := pawl.LogObserver(slog.Default())
	lost, late := expvar.NewInt("locks_lost"), expvar.NewInt("locks_renewed_late")
	observer.Lost = func(lease *pawl.Lease, err *pawl.LostError) {
		lost.Add(1)
		slog.Error("lock lost", "key", lease.Key(), "err", err)
	}
	observer.Renewed = func(lease *pawl.Lease, took, left time.Duration) {
		if left < 10*time.Second { // of a 30 s TTL: the renewal was late, so the store is slow
			late.Add(1)
		}
	}
	client, err := pawl.New(memory.New(nil), &pawl.Options{Observer: observer})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	lease, err := client.Mutex("k").Acquire(context.Background())
	if err != nil {
		log.Fatal(err)
	}
	defer lease.Release(context.Background())
	fmt.Println(lease.Renew(context.Background()), late, lost)
	// Output: <nil> 0 0
}

func ExampleLogObserver() {
	logger := slog.New(slog.NewTextHandler(os.Stdout, &slog.HandlerOptions{
		Level: slog.LevelDebug, // the default level shows only waits, release requests, failures and losses
		ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
			switch a.Key {
			case slog.TimeKey, "token", "waited", "held":
				return slog.Attr{} // these differ between runs
			}
			return a
		},
	}))
	client, _ := pawl.New(memory.New(nil), &pawl.Options{Observer: pawl.LogObserver(logger)})
	defer client.Close()
	lease, err := client.Mutex("k").Acquire(context.Background())
	if err != nil {
		log.Fatal(err)
	}
	lease.Release(context.Background())
	// Output:
	// level=DEBUG msg="pawl: acquired" key=k attempts=1
	// level=DEBUG msg="pawl: released" key=k
}

// A custom clock lets a test simulate a suspended machine.
func ExampleClock() {
	clock := new(laptop)
	client, _ := pawl.New(memory.New(nil), &pawl.Options{TTL: 10 * time.Second, Clock: clock})
	defer client.Close()
	lease, err := client.Mutex("k").Acquire(context.Background())
	if err != nil {
		log.Fatal(err)
	}
	clock.slept.Store(int64(time.Hour)) // the laptop slept for an hour
	fmt.Println(lease.Check(0))
	// Output: pawl: hold "k" (memory): lost: suspended
}

type laptop struct{ slept atomic.Int64 } // nanoseconds

func (*laptop) Now() time.Time         { return time.Now() }
func (l *laptop) Slept() time.Duration { return time.Duration(l.slept.Load()) }
