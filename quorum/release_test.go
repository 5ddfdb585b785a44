package quorum_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/synctest"
)

// The forced release has reached two of the three nodes. One of those two does not respond to the
// holder's release.
func TestAReleaseReportsAForcedReleaseThatOneNodeHasMissed(t *testing.T) {
	for _, sick := range []health{frozen, losing, dead} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3)
			p := c.process(t, nil)
			held, err := p.try(p.mutex("k"))
			if err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			c.servers[2].set(away)
			if err := c.process(t, nil).Revoke(t.Context(), "k", held.ID, driver.Notice{Force: true, By: "admin"}); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			c.servers[2].set(alive)
			c.servers[1].set(sick)
			defer c.servers[1].set(alive)
			if err := p.Release(t.Context(), held); !errors.Is(err, driver.ErrLost) || !strings.Contains(err.Error(), "forced by admin") {
				t.Errorf("health %d: got %v, want that it was forced", sick, err)
			}
		})
	}
}

func TestAForcedReleaseIsRefusedOnlyIfAllNodesRefuse(t *testing.T) {
	for _, refusing := range []int{2, 3} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3)
			p := c.process(t, nil)
			held, err := p.try(p.mutex("k"))
			if err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			for _, s := range c.servers[:refusing] {
				s.refuseRevoke.Store(true)
			}
			err = p.Revoke(t.Context(), "k", held.ID, driver.Notice{Force: true})
			if err == nil || errors.Is(err, driver.ErrRefused) != (refusing == 3) {
				t.Errorf("%d nodes refuse: got %v, want a refusal only from all three", refusing, err)
			}
		})
	}
}

func TestAnErrorSaysWhyEachDeadNodeHasFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		p := c.process(t, nil)
		for _, s := range c.servers {
			s.set(dead)
		}
		if _, err := p.Inspect(t.Context(), "k", driver.Query{Limit: 1, AllowStale: true}); err == nil || strings.Count(err.Error(), errDead.Error()) != 3 {
			t.Errorf("got %v, want the error of each of three nodes", err)
		}
	})
}
