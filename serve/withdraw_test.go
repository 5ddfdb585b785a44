package serve_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

// A caller hangs up during its attempts, and withdraws its id.
func TestAWithdrawalFreesTheKeyOfAnAttemptInFlight(t *testing.T) {
	const s = time.Second
	type attempt struct{ request, response time.Duration } // their delays
	for _, test := range []struct {
		name       string
		attempts   []attempt
		freeFrom   time.Duration
		respondsAt time.Duration
	}{
		{"no attempt is in flight", []attempt{{0, 0}}, 0, 0},
		{"the release overtakes the attempt", []attempt{{2 * s, 0}}, 2 * s, 2 * s},
		{"the response of the grant is late", []attempt{{0, 3 * s}}, 0, 3 * s},
		{"a retry overtakes the first attempt", []attempt{{3 * s, 0}, {s, 0}}, 3 * s, 3 * s},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := memory.New(nil)
				var sent atomic.Int32
				h := newHandler(t, &backendtest.Faulty{Backend: store, OnAcquire: func(ctx context.Context, c driver.Claim) (driver.Grant, error) {
					delays := test.attempts[sent.Add(1)-1]
					time.Sleep(delays.request)
					defer time.Sleep(delays.response)
					return store.Acquire(ctx, c)
				}}, nil)
				body := object{"key": "k", "ttl_ms": 60_000, "id": uuid1}
				for range test.attempts {
					go do(t, h, request("POST", "/v1/acquire", body))
					synctest.Wait()
				}

				began := time.Now()
				time.AfterFunc(test.freeFrom+time.Millisecond, func() {
					if got := inspect(t, store); len(got) > 0 {
						t.Errorf("got the claims %+v after %v, want none", got, test.freeFrom)
					}
				})
				want(t, 200, h, "POST", "/v1/withdraw", body)
				if got := time.Since(began); got != test.respondsAt {
					t.Errorf("got the response after %v, want it after %v", got, test.respondsAt)
				}
				time.Sleep(10 * s)
			})
		})
	}
}

// A private server that is stopping waits for this request.
func TestAWithdrawalOnAFrozenStoreFailsAfterOneTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHandler(t, &backendtest.Faulty{Backend: memory.New(nil), Before: backendtest.Sleep(time.Minute)}, nil)
		body := object{"key": "k", "ttl_ms": 60_000, "id": uuid1}
		go do(t, h, request("POST", "/v1/acquire", body))
		synctest.Wait()

		began := time.Now()
		want(t, 504, h, "POST", "/v1/withdraw", body)
		if got := time.Since(began); got > 5*time.Second {
			t.Errorf("got the response after %v, want it within 5s", got)
		}
		time.Sleep(time.Hour)
	})
}
