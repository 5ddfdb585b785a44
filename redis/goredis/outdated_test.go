package goredis_test

import (
	"errors"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestAReleaseWithAnOutdatedTokenChangesNothing(t *testing.T) {
	t.Parallel()
	c := newClient(t, testserver.StartRedis(t, testserver.RedisOptions{}).Addr)
	for _, capacity := range []int{1, 2} {
		held := c.mutex(testserver.Unique())
		held.Capacity, held.TTL = capacity, time.Hour
		held = c.must(t, held)
		waiter := c.mutex(held.Key)
		waiter.Queue, waiter.TTL = true, time.Hour
		if _, err := c.Acquire(t.Context(), waiter); !errors.Is(err, driver.ErrHeld) {
			t.Fatalf("Acquire: got %v, want ErrHeld", err)
		}
		for _, old := range []driver.Claim{held, waiter} {
			for _, token := range []uint64{held.Grant.Token - 1, held.Grant.Token / 10} {
				for _, keep := range []time.Duration{0, time.Hour} {
					old.Grant.Token, old.Keep = token, keep
					if err := c.Release(t.Context(), old); !errors.Is(err, driver.ErrLost) {
						t.Errorf("Release of %+v: got %v, want ErrLost", old, err)
					}
				}
			}
		}
		if _, err := c.Renew(t.Context(), held); err != nil {
			t.Errorf("Renew: %v", err)
		}
		if state, err := c.Inspect(t.Context(), held.Key, driver.Query{Limit: 2, AllowStale: true}); err != nil || state.Waiting != 1 {
			t.Errorf("Inspect: got %+v, %v, want the waiter", state, err)
		}
	}
}
