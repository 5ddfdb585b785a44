package serve_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

func TestABrieflyHeldKeyIsHandedOverWithoutDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const callers, turns, section = 8, 20, 100 * time.Microsecond
		h := newHandler(t, memory.New(nil), nil)
		began := time.Now()
		var all sync.WaitGroup
		for range callers {
			all.Go(func() {
				for range turns {
					got := want(t, 200, h, "POST", "/v1/acquire", object{"key": "k", "wait_ms": 60_000})
					time.Sleep(section)
					want(t, 200, h, "POST", "/v1/release", object{"handle": got["handle"]})
				}
			})
		}
		all.Wait()
		if took := time.Since(began); took != callers*turns*section {
			t.Errorf("got %v, want the %v for which the key was held", took, callers*turns*section)
		}
	})
}

// A restless backend returns from each Wait immediately.
type restless struct {
	driver.Backend
	err   error
	waits atomic.Int32
}

func (b *restless) Wait(context.Context, driver.Claim, *driver.HeldError) error {
	b.waits.Add(1)
	return b.err
}

func TestAStoreThatNeverWaitsGetsFewRequests(t *testing.T) {
	for err, waits := range map[error]int32{nil: 25, errors.New("no channel"): 20} {
		synctest.Test(t, func(t *testing.T) {
			b := &restless{Backend: memory.New(nil), err: err}
			h := newHandler(t, b, nil)
			want(t, 200, h, "POST", "/v1/acquire", object{"key": "k"})
			want(t, 423, h, "POST", "/v1/acquire", object{"key": "k", "wait_ms": 1000})
			if got := b.waits.Load(); got != waits {
				t.Errorf("with the error %v: got %d waits in a second, want %d", err, got, waits)
			}
		})
	}
}
