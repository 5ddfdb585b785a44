package serve_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

func TestAnAcquireSaysThatNothingWasDoneOnlyIfAllItsAttemptsWereRefused(t *testing.T) {
	for _, test := range []struct {
		name     string
		downFrom time.Duration
		says     string
	}{
		{"the store was down from the start", 0, "nothing was done. Try again"},
		{"the store went down after it had queued the claim", time.Second, "the lock may have been granted"},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := memory.New(nil)
				want(t, 200, newHandler(t, store, nil), "POST", "/v1/acquire", object{"key": "k"})
				outage := time.Now().Add(test.downFrom)
				h := newHandler(t, &backendtest.Faulty{Backend: store, OnAcquire: func(ctx context.Context, c driver.Claim) (driver.Grant, error) {
					if time.Now().Before(outage) {
						return store.Acquire(ctx, c)
					}
					return driver.Grant{}, driver.ErrRefused
				}}, nil)

				got := want(t, 503, h, "POST", "/v1/acquire", object{"key": "k", "id": uuid1, "wait_ms": 4000})
				if !strings.HasSuffix(fmt.Sprint(got["error"]), test.says) {
					t.Errorf("got %q, want an error that ends with %q", got["error"], test.says)
				}
			})
		})
	}
}
