package recipetest

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/history"
)

// Faults injects random faults into a real store for the duration d, one at a time, with random pauses
// of up to the duration between. Meanwhile all clients contend for the same two locks. Each function
// in faults must undo its fault before it returns.
//
// The test fails if a lock had too many concurrent holders, if a token did not increase, or if a
// client can't acquire a lock afterwards.
func Faults(t *testing.T, d, between time.Duration, clients []*pawl.Client, faults map[string]func()) {
	t.Helper()
	var (
		saw   history.History
		all   sync.WaitGroup
		over  atomic.Bool
		names = slices.Sorted(maps.Keys(faults))
		count = make(map[string]int)
	)
	ctx, cancel := context.WithTimeout(t.Context(), d+3*time.Minute)
	defer cancel()
	for key, units := range map[string]int{"mutex": 1, "semaphore": 2} {
		for _, client := range clients {
			all.Go(func() {
				for {
					last := over.Load()
					err := hold(ctx, client, key, units, &saw)
					if last && err == nil {
						return
					}
					if ctx.Err() != nil {
						t.Errorf("%s, minutes after the last fault: %v", key, err)
						return
					}
					time.Sleep(rand.N(10 * time.Millisecond))
				}
			})
		}
	}
	for end := time.Now().Add(d); time.Now().Before(end); {
		time.Sleep(rand.N(between))
		name := names[rand.IntN(len(names))]
		count[name]++
		faults[name]()
	}
	during := saw.Holds()
	over.Store(true)
	all.Wait()
	t.Logf("faults %v; %d leases meanwhile, and %d afterwards", count, during, saw.Holds()-during)
	for _, v := range saw.Check() {
		t.Error(v)
	}
}

// hold acquires a lock, works and releases it. It records how long it could rely on the lock.
func hold(ctx context.Context, client *pawl.Client, key string, units int, saw *history.History) error {
	sent := time.Now()
	lease, err := client.Semaphore(key, units).Acquire(ctx)
	if err != nil {
		return err
	}
	c := driver.Claim{Key: key, ID: lease.ID(), Weight: 1, Capacity: units, Grant: driver.Grant{Token: lease.Token().Number}}
	h := saw.Granted(c, sent, time.Now())
	work := 50 * time.Millisecond
	if rand.IntN(10) == 0 {
		work = 4 * time.Second // long enough to need a renewal
	}
	for done := time.Now().Add(rand.N(work)); ; time.Sleep(rand.N(10 * time.Millisecond)) {
		now := time.Now()
		if !lease.Valid() {
			break
		}
		saw.Renewed(h, now, 0) // the client relied on it until now
		if now.After(done) {
			break
		}
	}
	_ = lease.Release(context.Background())
	return nil
}
