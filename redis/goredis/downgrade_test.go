package goredis_test

import (
	"errors"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestARequestFromBeforeADowngradeGetsTheReducedUnits(t *testing.T) {
	t.Parallel()
	c := newClient(t, testserver.SharedRedis(t).Addr)
	for name, weight := range map[string]int{"from all units": 5, "from a share": 4} {
		t.Run(name, func(t *testing.T) {
			key := testserver.Unique()
			share := func(weight int) driver.Claim {
				claim := c.mutex(key)
				claim.Weight, claim.Capacity = weight, 5
				return claim
			}
			old := c.must(t, share(weight))
			less := old
			less.Weight, less.Downgrade = 2, true
			c.must(t, less)
			if err := c.Revoke(t.Context(), key, old.ID, driver.Notice{By: "me"}); err != nil {
				t.Fatal(err)
			}
			for want, claim := range map[int]driver.Claim{2: old, 0: less} {
				if g, err := c.Renew(t.Context(), claim); err != nil || g.Units != want || g.Notice == nil {
					t.Errorf("Renew of %d units: got %+v, %v, want Units %d and the notice", claim.Weight, g, err, want)
				}
				if g := c.must(t, claim).Grant; g.Units != want || g.Notice == nil {
					t.Errorf("Acquire of %d units: got %+v, want Units %d and the notice", claim.Weight, g, want)
				}
			}
			c.must(t, share(3))
			c.release(t, old)
			if _, err := c.Acquire(t.Context(), share(3)); !errors.Is(err, driver.ErrHeld) {
				t.Errorf("3 more units beside 3 of 5: got %v, want ErrHeld", err)
			}
			c.must(t, share(2))
		})
	}
}
