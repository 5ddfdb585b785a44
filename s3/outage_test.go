package s3_test

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/s3test"
)

func TestWaitersKeepTheirPlacesInAShortOutage(t *testing.T) {
	if testing.Short() {
		t.Skip("make test-all runs it: it takes long")
	}
	for _, outage := range []struct {
		length     time.Duration
		retryAfter string
		readsToo   bool
	}{
		{length: 500 * time.Millisecond},
		{length: 12 * time.Second},
		{length: 12 * time.Second, readsToo: true},
		{length: 12 * time.Second, retryAfter: "60"},
		{length: 12 * time.Second, retryAfter: "60", readsToo: true},
	} {
		for from := 20 * time.Second; from < 30*time.Second; from += 2600 * time.Millisecond { // over one round of renewals
			inVirtualTime(t, fmt.Sprint(outage.length, outage.retryAfter, outage.readsToo, from), func(t *testing.T) {
				server, begins := new(s3test.Server), time.Now().Add(from)
				observer := connect(t, server)
				time.AfterFunc(from+45*time.Second, func() {
					if s, err := observer.Inspect(t.Context(), "k", driver.Query{Limit: 9, AllowStale: true}); err != nil || s.Waiting != 5 || s.Holders[5].Age < 45*time.Second {
						t.Errorf("got %d waiters and %v, want the 5 from before the outage", s.Waiting, err)
					}
				})
				order := queue{ttl: 30 * time.Second, waiters: 5, gap: 700 * time.Millisecond}.takeTurns(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					time.Sleep(5 * time.Millisecond)
					if d := time.Since(begins); d >= 0 && d < outage.length && (outage.readsToo || r.Method == http.MethodPut) {
						w.Header().Set("Retry-After", outage.retryAfter)
						s3test.Fail(w, 503, "SlowDownWrite")
						return
					}
					server.ServeHTTP(w, r)
				}))
				if !slices.IsSorted(order) {
					t.Errorf("got the order %v, want that of arrival", order)
				}
			})
		}
	}
}
