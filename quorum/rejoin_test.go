package quorum_test

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/quorum"
)

// refusesRejoins is a node that counts its rejoins.
type refusesRejoins struct {
	driver.Backend
	count *atomic.Int32
}

func (n refusesRejoins) Rejoin(context.Context, driver.Claim) (driver.Grant, error) {
	n.count.Add(1)
	return driver.Grant{}, driver.ErrRefused
}

func TestARejoinProbesAndReseedsAsAnAcquireDoes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, _ := nodes(3)
		var rejoins, reseeds atomic.Int32
		for i := range n {
			n[i].Backend = refusesRejoins{n[i].Backend, &rejoins}
		}
		var facts atomic.Pointer[driver.Facts]
		n[0].Probe = func(context.Context, string) (driver.Facts, error) {
			if f := facts.Load(); f != nil {
				return *f, nil
			}
			return driver.Facts{}, errAway
		}
		n[0].Reseed = func(context.Context) error {
			reseeds.Add(1)
			return nil
		}
		b, err := quorum.New(n, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		p := &process{b, t, driver.NewIdentity("p"), nil}
		claim := p.take(p.mutex("k"))
		for want, replica := range []bool{true, false} {
			time.Sleep(ttl / 3)
			reseeds.Store(0)
			facts.Store(&driver.Facts{Replica: replica})
			claim = p.renew(claim)
			synctest.Wait()
			if got := int(rejoins.Load()); got != want {
				t.Errorf("replica %v: got %d rejoins, want %d", replica, got, want)
			}
		}
		if got := reseeds.Load(); got != 1 {
			t.Errorf("reseeds after a refused rejoin: got %d, want 1", got)
		}
	})
}

func TestARejoinThatWasNotSentDoesNotDelayTheNewsOfALoss(t *testing.T) {
	for _, awayAtStart := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := newCluster(t, 3)
			n, _ := nodes(3)
			for i, s := range c.servers {
				n[i].Backend = refusesRejoins{&line{Backend: memory.New(s.store), server: s}, new(atomic.Int32)}
			}
			if awayAtStart {
				c.servers[0].set(away)
			}
			n[0].Probe = func(ctx context.Context, _ string) (driver.Facts, error) {
				_, err := n[0].Backend.Inspect(ctx, "k", driver.Query{Limit: 1, AllowStale: true})
				return driver.Facts{}, err
			}
			b, err := quorum.New(n, nil)
			if err != nil {
				t.Fatal(err)
			}
			defer b.Close()
			c.servers[0].set(away)
			p := &process{b, t, driver.NewIdentity("p"), nil}
			claim := p.take(p.mutex("k"))
			time.Sleep(ttl / 3)
			claim = p.renew(claim)
			time.Sleep(ttl / 3)
			st, err := n[1].Backend.Inspect(t.Context(), "k", driver.Query{Limit: 1, AllowStale: true})
			if err != nil || n[1].Backend.Release(t.Context(), st.Holders[0].Claim) != nil {
				t.Fatalf("end the hold of one node: %v", err)
			}
			if _, err := p.Renew(t.Context(), claim); !errors.Is(err, driver.ErrLost) {
				t.Errorf("away at the start %v: Renew: got %v, want ErrLost", awayAtStart, err)
			}
		})
	}
}

// repeatsRejoins is a node behind a proxy that sends each rejoin twice. The first copy restores the
// hold, and the client gets the refusal of the second.
type repeatsRejoins struct{ driver.Backend }

func (n repeatsRejoins) Rejoin(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	c.Grant = driver.Grant{}
	if _, err := n.Acquire(ctx, c); err != nil {
		return driver.Grant{}, err
	}
	return driver.Grant{}, driver.ErrRefused
}

func TestANodeThatRefusedARejoinIsReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		n, _ := nodes(3)
		for i, s := range c.servers {
			n[i].Backend = repeatsRejoins{&line{Backend: memory.New(s.store), server: s}}
		}
		b, err := quorum.New(n, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		p := &process{b, t, driver.NewIdentity("p"), nil}
		c.servers[0].set(away)
		claim := p.take(p.mutex("k"))
		time.Sleep(ttl / 3)
		c.holds(t, "k", 1, 2)

		c.servers[0].set(alive)
		claim = p.renew(claim)
		time.Sleep(ttl / 3)
		c.holds(t, "k", 0, 1, 2)

		p.release(claim)
		time.Sleep(ttl / 3) // less than the restored hold has left
		c.holds(t, "k")
	})
}

func TestInspectCountsTheServersThatNeedNoRejoin(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		p := c.process(t, nil)
		counts := func(when string, want int) {
			t.Helper()
			state, err := p.Inspect(t.Context(), "k", driver.Query{Limit: 1, AllowStale: true, Servers: true})
			if got := state.Servers; err != nil || got.Holding != want || got.All != 3 {
				t.Errorf("%s: got %+v and %v, want %d of 3", when, got, err, want)
			}
			synctest.Wait()
		}
		counts("free", 0)
		claim := p.take(p.mutex("k"))
		synctest.Wait()
		c.servers[0].jitter(100 * ms)
		counts("with a slow server", 3)
		c.servers[0].set(away)
		counts("with a server away", 2)
		for range 2 {
			time.Sleep(ttl / 3)
			claim = p.renew(claim)
		}
		synctest.Wait()
		c.servers[0].set(alive)
		c.holds(t, "k", 0, 1, 2)
		counts("with a hold that ends before the next renewal", 2)

		p.release(claim)
		time.Sleep(ttl)
		ahead := p.mutex("k")
		ahead.Floor = uint64(time.Now().Add(900 * ms).UnixMicro())
		node := memory.New(c.servers[0].store)
		if _, err := node.Acquire(t.Context(), ahead); err != nil || node.Release(t.Context(), ahead) != nil {
			t.Fatalf("raise the counter of one node: %v", err)
		}
		claim = p.take(p.mutex("k"))
		time.Sleep(time.Second)
		c.holds(t, "k", 0, 1, 2)
		counts("with a late grant above the token", 2)
		claim.Floor = uint64(time.Now().UnixMicro())
		p.renew(claim)
		counts("after a majority has reached that value", 3)
	})
}

// Only the backend's own entry for a lock can rejoin. A resume adds an entry, which may remove the
// stale ones, and the resumes here are enough to cause that.
func TestALockStillRejoinsAfterManyResumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		connect := func(name string) *process {
			n, _ := nodes(3)
			for i, s := range c.servers {
				n[i].Backend = repeatsRejoins{&line{Backend: memory.New(s.store), server: s}}
			}
			b, err := quorum.New(n, nil)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { b.Close() })
			return &process{b, t, driver.NewIdentity(name), nil}
		}
		p, other := connect("p"), connect("other")
		c.servers[0].set(away)
		claim := p.take(p.mutex("k"))
		time.Sleep(ttl / 3)
		c.servers[0].set(alive)
		for i := range 1100 {
			p.renew(other.take(other.mutex(strconv.Itoa(i))))
		}
		c.holds(t, "k", 1, 2)

		p.renew(claim)
		time.Sleep(ttl / 3)
		c.holds(t, "k", 0, 1, 2)
	})
}
