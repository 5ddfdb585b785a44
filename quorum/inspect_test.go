package quorum_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/synctest"
)

// A release may have reached some nodes and not yet the others. If those others respond first, the key
// must not appear held. A claim that only may have a majority is shown only if the remaining nodes
// don't respond.
func TestAClaimThatWasReleasedIsNotSeen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 5)
		p, q := c.process(t, nil), c.process(t, nil)
		claim := p.take(p.mutex("k"))
		synctest.Wait() // let the requests to the remaining nodes finish
		for _, s := range c.servers[:2] {
			s.jitter(100 * ms)
		}
		p.release(claim)
		synctest.Wait() // until the slow requests are in flight
		for i, s := range c.servers {
			s.jitter([]time.Duration{0, 0, 0, 20 * ms, 20 * ms}[i])
		}
		c.holds(t, "k", 0, 1)
		var st driver.State
		var listed int
		took(t, 20*ms, "Inspect while two nodes still have the claim", func() {
			var err error
			if st, err = q.Inspect(context.Background(), "k", driver.Query{Limit: 10, AllowStale: true}); err != nil {
				t.Error(err)
			}
		})
		took(t, 20*ms, "List while two nodes still have the claim", func() {
			for h, err := range q.List(context.Background(), "") {
				t.Logf("listed: %+v, %v", h, err)
				listed++
			}
		})
		c.holds(t, "k", 0, 1)
		if len(st.Holders) > 0 || listed > 0 {
			t.Errorf("after the release: Inspect got %+v, List %d claims, want none", st.Holders, listed)
		}
	})
}

// The last node grants after the election, with a value of its own. It then responds to Inspect before
// the node whose value became the token.
func TestInspectShowsTheHoldersTokenIfTheNodesGrantedDifferentValues(t *testing.T) {
	for name, late := range map[string]uint64{"higher": 600_000, "lower": 200_000} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 3)
				for i, ahead := range []uint64{200_000, 400_000, late} {
					c.servers[i].raise(t, "k", ahead)
				}
				p, q := c.process(t, nil), c.process(t, nil)
				c.servers[2].jitter(20 * ms)
				claim := p.take(p.mutex("k"))
				time.Sleep(100 * ms)
				c.holds(t, "k", 0, 1, 2)
				c.servers[1].jitter(20 * ms)
				c.servers[2].jitter(0)

				st, err := q.Inspect(t.Context(), "k", driver.Query{Limit: 1})
				if err != nil || len(st.Holders) != 1 || st.Holders[0].Grant.Token != claim.Grant.Token || st.Last != claim.Grant.Token {
					t.Errorf("got %+v, %v, want a holder with the token %d", st, err, claim.Grant.Token)
				}
			})
		})
	}
}

func TestAKeyThatNodesCanNotReadHidesNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.servers[1].unreadable, c.servers[2].unreadable = "bad", "bad" // every majority includes one of these two
		p := c.process(t, nil)
		p.take(p.mutex("k"))
		synctest.Wait()
		var got []string
		for h, err := range p.List(context.Background(), "") {
			got = append(got, fmt.Sprint(h.Key, " ", err != nil))
		}
		if want := []string{"k false", "bad true"}; !slices.Equal(got, want) {
			t.Errorf("List: got %q, want %q", got, want)
		}
	})
}

// If the claim's majority depends on nodes that don't respond, Inspect waits a second for them, and
// then shows the claim.
func TestAClaimThatAMajorityMayHaveIsSeen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 5)
		c.servers[4].set(dead)
		p, q := c.process(t, nil), c.process(t, nil)
		claim := p.take(p.mutex("k"))
		synctest.Wait()
		c.servers[0].set(frozen)
		c.servers[1].set(frozen)
		c.servers[4].set(alive)
		q.sees(t, time.Second, claim)
		c.servers[0].set(dead) // nodes that fail immediately cause no wait
		c.servers[1].set(dead)
		q.sees(t, 0, claim)
	})
}

// sees checks that Inspect shows claim, and that the call takes exactly want.
func (p *process) sees(t *testing.T, want time.Duration, claim driver.Claim) {
	t.Helper()
	took(t, want, "Inspect", func() {
		st, err := p.Inspect(context.Background(), claim.Key, driver.Query{Limit: 10, AllowStale: true})
		if err != nil || len(st.Holders) != 1 || st.Holders[0].ID != claim.ID {
			t.Errorf("Inspect: got %+v, %v, want the claim %s", st.Holders, err, claim.ID)
		}
	})
}
