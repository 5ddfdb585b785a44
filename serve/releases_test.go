package serve_test

import (
	"context"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/serve"
)

// A releaseRig is a server that has granted one lock for 30 s, and counts losses.
type releaseRig struct {
	store  *backendtest.Faulty
	server *serve.Handler
	own    object
	losses atomic.Int64
}

func newReleaseRig(t *testing.T, claim object) *releaseRig {
	r := &releaseRig{store: &backendtest.Faulty{Backend: memory.New(nil)}}
	r.server = newHandler(t, r.store, &serve.Options{Observer: serve.Observer{Lost: func(string, string) { r.losses.Add(1) }}})
	r.own = object{"handle": want(t, 200, r.server, "POST", "/v1/acquire", claim)["handle"]}
	return r
}

func TestARepeatedReleaseIsToldFromALoss(t *testing.T) {
	for _, tt := range []struct {
		name          string
		lost          bool  // the lease expires before the first release
		before, after error // injected before and after the store executes the first release
		status        int
		repeated      bool
	}{
		{"the first worked", false, nil, nil, 200, true},
		{"the answer of the store was lost", false, nil, io.EOF, 502, true},
		{"the first told of a loss", true, nil, nil, 410, false},
		{"the store refused the first", true, driver.ErrRefused, nil, 503, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newReleaseRig(t, object{"key": "k"})
				if tt.lost {
					time.Sleep(time.Minute)
				}
				r.store.Before = func(context.Context, backendtest.Op) error { return tt.before }
				r.store.After = func(context.Context, backendtest.Op) error { return tt.after }
				want(t, tt.status, r.server, "POST", "/v1/release", r.own)
				r.store.Before, r.store.After = nil, nil
				got := want(t, 410, r.server, "POST", "/v1/release", r.own)
				if (got["repeated"] == true) != tt.repeated || (r.losses.Load() == 1) != tt.lost {
					t.Errorf("got %v and %d losses, want repeated %v and lost %v", got, r.losses.Load(), tt.repeated, tt.lost)
				}
			})
		})
	}
}

func TestCopiesOfAReleaseThatOverlapHideNoLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReleaseRig(t, object{"key": "k"})
		time.Sleep(time.Minute)
		r.store.After = backendtest.Sleep(time.Second, backendtest.Release)
		var copies sync.WaitGroup
		for range 3 {
			copies.Go(func() {
				if status, got := do(t, r.server, request("POST", "/v1/release", r.own)); status != 410 || got["repeated"] != nil {
					t.Errorf("got %d %v, want a loss", status, got)
				}
			})
		}
		copies.Wait()
	})
}

func TestARenewalThatItsReleaseOvertakesIsNoLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReleaseRig(t, object{"key": "k"})
		r.store.After = backendtest.Sleep(time.Second, backendtest.Release)
		go do(t, r.server, request("POST", "/v1/release", r.own))
		synctest.Wait()
		want(t, 410, r.server, "POST", "/v1/renew", r.own)
		time.Sleep(time.Minute)
		if n := r.losses.Load(); n != 0 {
			t.Errorf("got %d losses, want none", n)
		}
	})
}

// The Python and Node packages match this error text.
func TestAReleaseThatReachedNoStoreSaysSo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newReleaseRig(t, object{"key": "k", "every_ms": 100_000})
		for _, tt := range []struct {
			op      backendtest.Op
			err     error
			nothing bool
		}{{backendtest.Inspect, io.EOF, true}, {backendtest.Release, driver.ErrRefused, true}, {backendtest.Release, io.EOF, false}} {
			r.store.Fail(tt.err, tt.op)
			_, got := do(t, r.server, request("POST", "/v1/release", r.own))
			if text, _ := got["error"].(string); strings.HasSuffix(text, "nothing was done. Try again") != tt.nothing {
				t.Errorf("%s fails with %v: got %v, want that nothing was done: %v", tt.op, tt.err, got, tt.nothing)
			}
		}
	})
}
