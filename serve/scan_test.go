package serve_test

import (
	"context"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/internal/workers"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/serve"
)

// The scan must report the expired lease of a dead process as a loss, but not a lock that was released
// or is being renewed.
func TestALeaseThatNobodyRenewsIsALoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := memory.New(nil)
		h := newHandler(t, b, nil)
		claims := map[string]driver.Claim{}
		for _, key := range []string{"dead", "released", "alive"} {
			c := driver.Claim{Key: key, ID: driver.NewIdentity("web-1:1").Next(), Weight: 1, Capacity: 1, TTL: 9 * time.Second}
			var err error
			if c.Grant, err = b.Acquire(t.Context(), c); err != nil {
				t.Fatal(err)
			}
			claims[key] = c
		}
		for second := range 20 {
			do(t, h, request("GET", "/v1/locks", nil)) // a viewer keeps the scan running
			if second == 4 {
				if err := b.Release(t.Context(), claims["released"]); err != nil {
					t.Fatal(err)
				}
			}
			if second%3 == 0 {
				if _, err := b.Renew(t.Context(), claims["alive"]); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(time.Second)
		}
		_, store := do(t, h, request("GET", "/v1/store", nil))
		lost := store["lost"].([]any)
		if len(lost) != 1 {
			t.Fatalf("got the losses %v, want one", lost)
		}
		if e := lost[0].(map[string]any); e["key"] != "dead" || e["reason"] != driver.Expired {
			t.Errorf("got the loss %v, want the key dead, expired", e)
		}
	})
}

func TestASearchFindsALockAmongVeryMany(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHandler(t, memory.New(nil), nil)
		for i := range 5100 {
			want(t, 200, h, "POST", "/v1/acquire", object{"key": "a/" + strconv.Itoa(i), "id": "5f0c1d7e9a3b4c6d8e2f1a0b7c9d3e4f"})
		}
		want(t, 200, h, "POST", "/v1/acquire", object{"key": "deploy/prod"})
		if o := want(t, 200, h, "GET", "/v1/locks?prefix=deploy/", nil); len(o["locks"].([]any)) != 1 || o["more"] != false {
			t.Errorf("got %v, want deploy/prod alone", o)
		}
	})
}

func TestTheListRecoversSoonAfterAStall(t *testing.T) {
	for _, tt := range []struct {
		name          string
		before, stall time.Duration // how long the list was viewed before the stall, and its length
	}{
		{"a pass is slow", 3500 * time.Millisecond, 4 * time.Second},
		{"a pass times out", 3500 * time.Millisecond, 7 * time.Second},
		{"the first pass times out", 0, 6 * time.Second},
		{"a pass times out and the next is slow", 3500 * time.Millisecond, 12 * time.Second},
		{"many passes time out", 3500 * time.Millisecond, time.Minute},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start := time.Now().Add(tt.before)
				end := start.Add(tt.stall)
				store := memory.New(nil)
				h := newHandler(t, &backendtest.Faulty{Backend: store, Before: func(ctx context.Context, _ backendtest.Op) error {
					if !time.Now().Before(start) {
						workers.Sleep(ctx, time.Until(end))
					}
					return ctx.Err()
				}}, nil)

				viewUntil(t, h, end.Add(time.Second/2))
				want(t, 200, newHandler(t, store, nil), "POST", "/v1/acquire", object{"key": "k"})
				viewUntil(t, h, end.Add(2*time.Second))

				if got := want(t, 200, h, "GET", "/v1/locks", nil); len(got["locks"].([]any)) != 1 {
					t.Errorf("got %v, want the lock that was acquired after the stall", got)
				}
			})
		})
	}
}

// The second pass shows that the first was not slowed by a stall.
func TestAStoreThatIsCostlyToListGetsLongPauses(t *testing.T) {
	for _, tt := range []struct {
		name string
		cost time.Duration
		want []int // the seconds at which the passes start
	}{
		{"the passes are slow", 2 * time.Second, []int{0, 3, 25, 47, 69}},
		{"the passes time out", time.Hour, []int{0, 6, 61}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start := time.Now()
				passes := make(chan int, 100)
				h := newHandler(t, &backendtest.Faulty{Backend: memory.New(nil), Before: func(ctx context.Context, op backendtest.Op) error {
					if op == backendtest.List {
						passes <- int(time.Since(start).Seconds())
						workers.Sleep(ctx, tt.cost)
					}
					return ctx.Err()
				}}, nil)

				viewUntil(t, h, start.Add(80*time.Second))

				var got []int
				for len(passes) > 0 {
					got = append(got, <-passes)
				}
				if !slices.Equal(got, tt.want) {
					t.Errorf("got passes at %v s, want %v", got, tt.want)
				}
			})
		})
	}
}

// A database may allow the server only a few connections, and a distant store takes long for each request.
func TestTheListHasTheWaitersWithoutARequestForEachKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const locks, roundTrip = 200, 40 * time.Millisecond
		store := memory.New(nil)
		for i := range locks {
			for _, label := range []string{"holder", "waiter"} {
				c := driver.Claim{Key: strconv.Itoa(i), ID: driver.NewIdentity(label).Next(), Label: label, Weight: 1, Capacity: 1, TTL: time.Minute, Queue: true}
				if _, err := store.Acquire(t.Context(), c); (err == nil) != (label == "holder") {
					t.Fatal(label, err)
				}
			}
		}
		h := newHandler(t, &backendtest.Faulty{Backend: store, Before: backendtest.Sleep(roundTrip)}, nil)

		began := time.Now()
		listed := want(t, 200, h, "GET", "/v1/locks", nil)["locks"].([]any)
		if got := time.Since(began); got != roundTrip || len(listed) != locks {
			t.Errorf("got %d locks after %v, want %d after one round trip", len(listed), got, locks)
		}
		for _, lock := range listed {
			if lock := lock.(map[string]any); lock["waiting"] != 1.0 || lock["next"] != "waiter" {
				t.Fatalf("got %v, want its waiter", lock)
			}
		}
	})
}

func TestDistanceDoesNotLengthenThePauseBetweenPasses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const roundTrip = 100 * time.Millisecond
		var passes atomic.Int32
		h := newHandler(t, &backendtest.Faulty{Backend: memory.New(nil), Before: func(ctx context.Context, op backendtest.Op) error {
			if op == backendtest.List {
				passes.Add(1)
				return workers.Sleep(ctx, 9*roundTrip)
			}
			return workers.Sleep(ctx, roundTrip)
		}}, nil)

		viewUntil(t, h, time.Now().Add(19*time.Second))

		if got := passes.Load(); got != 10 {
			t.Errorf("got %d passes in 19s, want 10: each takes a second, and so does the pause", got)
		}
	})
}

// viewUntil keeps the scan running, as an open dashboard does.
func viewUntil(t *testing.T, h *serve.Handler, end time.Time) {
	t.Helper()
	for time.Now().Before(end) {
		do(t, h, request("GET", "/v1/locks", nil))
		time.Sleep(100 * time.Millisecond)
	}
}
