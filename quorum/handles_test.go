package quorum_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/quorum"
)

func TestAnotherProcessCanResumeAGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 5)
		p, q := c.process(t, nil), c.process(t, nil)
		claim := p.take(p.mutex("k"))
		synctest.Wait()
		token := claim.Grant.Token
		for range 4 {
			time.Sleep(ttl / 2)
			claim = q.renew(claim)
			if claim.Grant.Token != token {
				t.Errorf("token after a renewal elsewhere: got %d, want %d", claim.Grant.Token, token)
			}
		}
		c.holds(t, "k", 0, 1, 2, 3, 4)
		third := c.process(t, nil)
		third.release(claim)
		time.Sleep(100 * ms)
		c.holds(t, "k")
		if _, err := p.Renew(context.Background(), claim); !errors.Is(err, driver.ErrLost) {
			t.Errorf("Renew by the first process: got %v, want ErrLost", err)
		}
	})
}

func TestAReferenceIsValidOnlyForItsClaimTokenAndQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		p, q := c.process(t, nil), c.process(t, nil)
		claim := p.take(p.mutex("k"))
		synctest.Wait() // let the requests to the remaining nodes finish
		other, _ := c.connect(t, &quorum.Options{MaxTTL: 30 * time.Second})

		stranger := q.mutex("k")
		stranger.Grant = claim.Grant
		token := claim
		token.Grant.Token++
		for what, bad := range map[string]driver.Claim{"another ID": stranger, "another token": token} {
			if _, err := q.Renew(context.Background(), bad); !errors.Is(err, driver.ErrLost) {
				t.Errorf("Renew with %s: got %v, want ErrLost", what, err)
			}
		}
		_ = q.Release(context.Background(), stranger) // whatever it returns, it must not release the real claim
		for _, ref := range []string{"x", claim.Grant.Ref + ",0", strings.Replace(claim.Grant.Ref, "1 ", "2 ", 1), strings.Replace(claim.Grant.Ref, ",", ",x", 1)} {
			bad := claim
			bad.Grant.Ref = ref
			if _, err := c.process(t, nil).Renew(context.Background(), bad); !errors.Is(err, driver.ErrInvalid) {
				t.Errorf("Renew with the reference %q: got %v, want ErrInvalid", ref, err)
			}
		}
		if _, err := other.Renew(context.Background(), claim); !errors.Is(err, driver.ErrInvalid) {
			t.Errorf("Renew through a quorum with another MaxTTL: got %v, want ErrInvalid", err)
		}
		c.holds(t, "k", 0, 1, 2)
		p.renew(claim)
	})
}

// A grant's reference must not depend on the order in which a process lists the nodes.
func TestNodesAreKnownByNameAndNotByOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 5)
		p := c.process(t, nil)
		c.servers[0].set(dead) // so that the reference has different values for different nodes
		claim := p.take(p.mutex("k"))
		synctest.Wait()
		c.servers[0].set(alive)
		back := &cluster{}
		for i := range c.servers {
			back.servers = append(back.servers, c.servers[len(c.servers)-1-i])
		}
		q := back.process(t, nil)
		claim = q.renew(claim)
		q.release(claim)
		time.Sleep(100 * ms)
		c.holds(t, "k")
	})
}

// The quorum inspects a node that may have granted the claim. The response has the time of the grant,
// not the node's current time. If the quorum confused the two, it would conclude that the node's clock
// was set, and stop counting its votes.
func TestAnOldGrantDoesNotMakeAClockWrong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		claim := c.process(t, nil).take(driver.Claim{Key: "k", ID: driver.NewIdentity("p").Next(), Weight: 1, Capacity: 1, TTL: 10 * time.Second})
		synctest.Wait()
		claim.Grant.Ref = claim.Grant.Ref[:strings.LastIndexByte(claim.Grant.Ref, ' ')] + " ?,?,?" // the reference before any node has responded
		time.Sleep(5 * time.Second)
		q := c.process(t, &quorum.Options{Observer: &quorum.Observer{Trouble: func(node, op string, err error) {
			t.Errorf("node %s, %s: %v", node, op, err)
		}}})
		for range 3 {
			claim = q.renew(claim)
			time.Sleep(time.Second)
		}
	})
}

// After a claim has expired, another process can get a new grant for the same ID. What a process
// remembers about the old grant must not be applied to the new one.
func TestTwoGrantsOfOneIDAreTwoHolds(t *testing.T) {
	for _, heard := range []bool{false, true} {
		for _, renews := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 3)
				p, q := c.process(t, nil), c.process(t, nil)
				claim := p.mutex("k")
				old := p.take(claim)
				loseOld := func(b driver.Backend) {
					if _, err := b.Renew(t.Context(), old); !errors.Is(err, driver.ErrLost) {
						t.Errorf("Renew of the old grant: got %v, want ErrLost", err)
					}
				}
				time.Sleep(2 * ttl)
				next := q.take(claim)
				synctest.Wait() // let the request to the remaining node finish
				if heard {
					loseOld(p)
				}
				loseOld(q)
				_ = q.Release(t.Context(), old) // whatever it returns, it must not release the new grant
				q.take(claim)
				if renews {
					p.renew(next)
					p.take(claim)
				}
				synctest.Wait()
				c.holds(t, "k", 0, 1, 2)
				p.release(next)
				time.Sleep(100 * ms)
				c.holds(t, "k")
			})
		}
	}
}

// Two of three nodes have a period. Its release has reached one of them, when a late copy of a
// renewal comes to another process.
func TestALateRenewalEndsNoPeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		p, q := c.process(t, nil), c.process(t, nil)
		claim := takeOnTwo(c, p)
		c.servers[2].set(alive)
		kept := claim
		kept.Keep = ttl
		q.lines[1].stall(100 * ms)
		go q.Release(t.Context(), kept)
		time.Sleep(20 * ms)
		if _, err := p.Renew(t.Context(), claim); !errors.Is(err, driver.ErrLost) {
			t.Errorf("the late renewal: got %v, want ErrLost", err)
		}
		time.Sleep(ttl / 2)
		rival := c.process(t, nil)
		rival.refuse(rival.mutex("k"))
	})
}

// takeOnTwo takes a claim with Persist while the third of three nodes is away.
func takeOnTwo(c *cluster, p *process) driver.Claim {
	c.servers[2].set(away)
	claim := p.mutex("k")
	claim.Persist = true
	claim = p.take(claim)
	time.Sleep(100 * ms)
	return claim
}

func TestAReleaseAfterADeniedRenewalFreesTheKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		p, q, rival := c.process(t, nil), c.process(t, nil), c.process(t, nil)
		claim := takeOnTwo(c, p)
		c.servers[1].breakRelease.Store(true)
		_ = q.Release(t.Context(), claim) // it reaches one node
		q.Close()
		c.servers[1].breakRelease.Store(false)
		if _, err := p.Renew(t.Context(), claim); !errors.Is(err, driver.ErrLost) {
			t.Errorf("Renew: got %v, want ErrLost", err)
		}
		if err := p.Release(t.Context(), claim); !errors.Is(err, driver.ErrLost) {
			t.Errorf("Release: got %v, want ErrLost", err)
		}
		time.Sleep(100 * ms)
		rival.take(rival.mutex("k"))
	})
}

func TestAnotherProcessReleasesAfterItsFirstRenewalWasDenied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		p, q, rival := c.process(t, nil), c.process(t, nil), c.process(t, nil)
		claim := takeOnTwo(c, p)
		c.servers[1].breakRelease.Store(true)
		_ = p.Release(t.Context(), claim) // it reaches one node
		p.Close()
		c.servers[1].breakRelease.Store(false)
		c.servers[2].set(alive)
		if _, err := q.Renew(t.Context(), claim); !errors.Is(err, driver.ErrLost) {
			t.Errorf("Renew: got %v, want ErrLost", err)
		}
		c.servers[2].set(away)
		if err := q.Release(t.Context(), claim); !errors.Is(err, driver.ErrLost) {
			t.Errorf("Release: got %v, want ErrLost", err)
		}
		time.Sleep(100 * ms)
		rival.take(rival.mutex("k"))
	})
}

func TestAHolderFreesTheNodesThatAForcedReleaseHasMissedOnlyByItsRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		p, rival := c.process(t, nil), c.process(t, nil)
		claim := takeOnTwo(c, p)
		c.servers[1].refuseRevoke.Store(true)
		if err := rival.Revoke(t.Context(), "k", claim.ID, driver.Notice{Force: true}); err == nil {
			t.Error("a force that reaches one node: got nil, want an error")
		}
		if _, err := p.Renew(t.Context(), claim); !errors.Is(err, driver.ErrLost) {
			t.Errorf("Renew: got %v, want ErrLost", err)
		}
		time.Sleep(100 * ms)
		if _, err := rival.Acquire(t.Context(), rival.mutex("k")); err == nil {
			t.Fatal("got the lock before its holder has stopped")
		}
		if err := p.Release(t.Context(), claim); !errors.Is(err, driver.ErrLost) {
			t.Errorf("Release: got %v, want ErrLost", err)
		}
		time.Sleep(100 * ms)
		rival.take(rival.mutex("k"))
	})
}

func TestAKeepBeyondTheTTLNeedsAMajority(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		p, rival := c.process(t, nil), c.process(t, nil)
		claim := takeOnTwo(c, p)
		c.servers[2].set(alive)
		c.servers[1].breakRelease.Store(true)
		claim.Keep = 3 * ttl
		if err := p.Release(t.Context(), claim); err == nil || errors.Is(err, driver.ErrLost) || errors.Is(err, driver.ErrRefused) {
			t.Errorf("a release that reaches one node: got %v, want an unknown outcome", err)
		}
		c.servers[1].breakRelease.Store(false)
		if err := p.Release(t.Context(), claim); err != nil {
			t.Errorf("the second release: got %v, want nil", err)
		}
		p.Close()
		time.Sleep(2 * ttl)
		rival.refuse(rival.mutex("k"))
	})
}

func TestANodeWithoutTheClaimDoesNotCountForAKeep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		p := c.process(t, nil)
		c.servers[2].set(dead) // so the client does not know whether it has granted
		claim := p.take(p.mutex("k"))
		time.Sleep(ttl - 300*ms)
		c.servers[2].set(alive)
		p.lines[1].stall(400 * ms) // there the claim expires before the release comes
		claim.Keep = 3 * ttl
		for n := range 3 {
			if err := p.Release(t.Context(), claim); err == nil {
				t.Errorf("release %d: got nil, want an error, because only the nodes %v keep the key", n, c.having(t, "k"))
			}
		}
	})
}

// An acquire returns at a majority, so its handle does not say whether the slowest node has the claim.
func TestAnotherProcessReleasesAPeriodWhileANodeIsAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		p, q := c.process(t, nil), c.process(t, nil)
		p.lines[2].stall(20 * ms)
		claim := p.take(p.mutex("k"))
		time.Sleep(100 * ms)
		c.servers[0].set(away)
		claim.Keep = ttl / 2
		if err := q.Release(t.Context(), claim); err != nil {
			t.Errorf("got %v, want nil", err)
		}
		q.refuse(q.mutex("k"))
	})
}

func TestTheNodesHearThatAClaimIsDetached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		p := c.process(t, nil)
		claim := p.mutex("k")
		claim.Local = true
		claim = p.take(claim)
		claim.Persist, claim.Local = true, false
		p.renew(claim)
		time.Sleep(100 * ms)
		for i, node := range p.lines {
			if s, err := node.Inspect(t.Context(), "k", driver.Query{Limit: 1, AllowStale: true}); err != nil || !s.Holders[0].Persist || s.Holders[0].Local {
				t.Errorf("node %d: got %+v, %v, want Persist without Local", i, s, err)
			}
		}
	})
}
