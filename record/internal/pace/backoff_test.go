package pace_test

import (
	"testing"
	"time"

	"github.com/pawlock/pawl/record/internal/pace"
)

const ms = time.Millisecond

// In a burst many waiters come at once, and few of them have reached the record yet.
func TestBackoffInABurstStaysWithinItsLimits(t *testing.T) {
	const large = 32 << 10
	holder := func(left time.Duration) []pace.Hold { return []pace.Hold{{Left: left, TTL: 30 * time.Second}} }
	for name, c := range map[string]struct {
		key             pace.Key
		attempt, losing time.Duration
		writes          uint64
		limit           time.Duration // of the pause
	}{
		"a small record":            {pace.Key{Bytes: large - 1}, 50 * ms, 0, 1, 0},
		"a large record":            {pace.Key{Bytes: large}, 50 * ms, 0, 1, 200 * ms},
		"a second of lost swaps":    {pace.Key{}, 50 * ms, time.Second, 2, 200 * ms},
		"a client that is far away": {pace.Key{}, 499 * ms, time.Second, 3, 0},
		"a store that is very slow": {pace.Key{}, 500 * ms, time.Second, 3, 2 * time.Second},
		"a holder in time":          {pace.Key{Bytes: large, Others: holder(18 * time.Second)}, 50 * ms, 0, 1, 200 * ms},
		"a late holder":             {pace.Key{Bytes: large, Others: holder(17 * time.Second)}, 50 * ms, 0, 1, 10 * time.Second},
		"a dead holder":             {pace.Key{Bytes: large, Others: holder(13 * time.Second)}, 50 * ms, 0, 1, 200 * ms},
	} {
		p, now := pace.New(), time.Unix(1e9, 0)
		p.Swapped(now, pace.Swap{Sent: now.Add(-c.losing)})
		lost := pace.Swap{Sent: now.Add(-c.attempt), Rival: now, Writes: c.writes}
		waiter := func() []pace.Request { return []pace.Request{{Kind: pace.Acquire, Queue: true, TTL: 30 * time.Second}} }
		var longest time.Duration
		for range 100 {
			for _, a := range p.After(now, c.key, lost, waiter) {
				longest = max(longest, a.Wait)
			}
		}
		if longest > c.limit || longest < c.limit/2 {
			t.Errorf("%s: got pauses of up to %v, want up to %v", name, longest, c.limit)
		}
	}
}
