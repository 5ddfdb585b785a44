package main

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// Redis has no limit of its own, so only the flag can leave a try without a turn.
func TestTheFlagLimitsTheAttemptsOfAServer(t *testing.T) {
	t.Parallel()
	expectOneAttemptAtATime(t, "--concurrent-attempts", "1")
}

func expectOneAttemptAtATime(t *testing.T, flags ...string) {
	redis, store := startRedis(t)
	_, url := startServer(t, store, flags...)
	redis.Stop()
	polltest.Until(t, "a try that got no turn", func() bool {
		var tries sync.WaitGroup
		var refused atomic.Bool
		for i := range 8 {
			tries.Go(func() {
				status, answer := call(t, url+"/v1/acquire", fmt.Sprintf(`{"key":"k%d","ttl_ms":1000}`, i), nil)
				if status == http.StatusServiceUnavailable && strings.Contains(answer, "more acquires in flight than the store") {
					refused.Store(true)
				}
			})
		}
		tries.Wait()
		return refused.Load()
	})
}

func TestANegativeLimitOfAttemptsIsRefused(t *testing.T) {
	t.Parallel()
	r := startPawl(t, fileURL(t), "serve", "--concurrent-attempts", "-1")
	if got := r.wait().ExitStatus(); got != exitUsage || !strings.Contains(r.stderr.String(), "use a positive integer") {
		t.Errorf("got exit code %d and %q, want %d and what to type", got, r.stderr.String(), exitUsage)
	}
}
