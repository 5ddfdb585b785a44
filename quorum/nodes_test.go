package quorum_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
	"github.com/pawlock/pawl/quorum"
)

// nodes returns n nodes, each with its own store, and the facts that their probes report. The caller
// may modify the facts.
func nodes(n int) ([]quorum.Node, []driver.Facts) {
	nodes, facts := make([]quorum.Node, n), make([]driver.Facts, n)
	for i := range nodes {
		facts[i].Server = fmt.Sprintf("run%d", i)
		nodes[i] = quorum.Node{
			Name:    string(rune('a' + i)),
			Backend: memory.New(nil),
			Probe:   func(context.Context, string) (driver.Facts, error) { return facts[i], nil },
		}
	}
	return nodes, facts
}

func TestNewRejectsAnInvalidQuorum(t *testing.T) {
	for _, test := range []struct {
		name  string
		nodes int
		opts  quorum.Options
		spoil func([]quorum.Node, []driver.Facts)
		want  string // text that the error must contain; empty if New must succeed
	}{
		{"sound", 3, quorum.Options{}, nil, ""},
		{"none", 0, quorum.Options{}, nil, "are missing"},
		{"one", 1, quorum.Options{}, nil, "fewer than 3"},
		{"two", 2, quorum.Options{}, nil, "fewer than 3"},
		{"even", 4, quorum.Options{}, nil, "use 3 or 5"},
		{"no name", 3, quorum.Options{}, func(n []quorum.Node, _ []driver.Facts) { n[1].Name = "" }, "without a name"},
		{"a name twice", 3, quorum.Options{}, func(n []quorum.Node, _ []driver.Facts) { n[1].Name = n[0].Name }, "twice"},
		{"no backend", 3, quorum.Options{}, func(n []quorum.Node, _ []driver.Facts) { n[2].Backend = nil }, "no backend"},
		{"a server twice", 3, quorum.Options{}, func(_ []quorum.Node, f []driver.Facts) { f[1].Server = f[2].Server }, "same server"},
		{"a replica", 3, quorum.Options{}, func(_ []quorum.Node, f []driver.Facts) { f[1].Replica = true }, "include b, which is not usable as a quorum node: it is a replica"},
		{"a cluster", 3, quorum.Options{}, func(_ []quorum.Node, f []driver.Facts) { f[0].Cluster = true }, "cluster"},
		{"another configuration", 3, quorum.Options{}, func(_ []quorum.Node, f []driver.Facts) { f[0].Config = "0" }, "different nodes or a different MaxTTL"},
		{"a TTL too long for a node", 3, quorum.Options{MaxTTL: 1000 * 24 * time.Hour}, nil, "allows at most"},
		{"a negative MaxSkew", 3, quorum.Options{MaxSkew: -1}, nil, "must be positive"},
		{"a TTL too short", 3, quorum.Options{MaxTTL: time.Microsecond}, nil, "require at least"},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { // virtual time, because New waits only briefly for the last probe
				n, f := nodes(test.nodes)
				if test.spoil != nil {
					test.spoil(n, f)
				}
				b, err := quorum.New(n, &test.opts)
				if test.want == "" {
					if err != nil {
						t.Fatalf("New: got %v, want nil", err)
					}
					b.Close()
					return
				}
				if !errors.Is(err, driver.ErrInvalid) || !strings.Contains(err.Error(), test.want) {
					t.Errorf("New: got %v, want ErrInvalid that says %q", err, test.want)
				}
			})
		})
	}
}

func TestTheConfigurationIsTheNodesAndTheLongestTTL(t *testing.T) {
	config := func(n []quorum.Node, o *quorum.Options) string {
		config := make(chan string, 1)
		n = slices.Clone(n)
		n[0].Probe = func(_ context.Context, c string) (driver.Facts, error) {
			config <- c
			return driver.Facts{}, nil
		}
		b, err := quorum.New(n, o)
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		return <-config
	}
	n, _ := nodes(5)
	want := config(n, nil)
	back, _ := nodes(5)
	back[0], back[3] = back[3], back[0]
	if got := config(back, nil); got != want {
		t.Errorf("the same nodes in another order: got %s, want %s", got, want)
	}
	if got := config(n[:3], nil); got == want {
		t.Errorf("three of the nodes: got %s as for all", got)
	}
	if got := config(n, &quorum.Options{MaxTTL: 5 * time.Second}); got == want {
		t.Errorf("another MaxTTL: got %s as before", got)
	}
}

// New must succeed although a node is down.
func TestANodeIsProbedWhenItComesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, f := nodes(3)
		up := false
		n[2].Probe = func(context.Context, string) (driver.Facts, error) {
			if !up {
				return driver.Facts{}, errDead
			}
			return f[2], nil
		}
		n[1].Probe = func(ctx context.Context, _ string) (driver.Facts, error) {
			<-ctx.Done() // frozen
			return driver.Facts{}, ctx.Err()
		}
		var b *quorum.Backend
		var err error
		took(t, time.Second, "New with a frozen node", func() { b, err = quorum.New(n, nil) })
		if err != nil {
			t.Fatalf("New with a node down and one frozen: %v", err)
		}
		n[1].Probe = nil
		p := &process{b, t, driver.NewIdentity("p"), nil}
		if _, err := p.try(p.mutex("k")); errors.Is(err, driver.ErrHeld) || err == nil {
			t.Errorf("Acquire with one node of three: got %v, want an outage", err)
		}
		up, f[2].Server = true, f[0].Server
		if _, err := p.try(p.mutex("k")); err == nil || !strings.Contains(err.Error(), "same server as a") {
			t.Errorf("Acquire with a server that is two nodes: got %v, want an error that says so", err)
		}
		f[2].Server = "another"
		time.Sleep(2 * time.Second)
		p.release(p.take(p.mutex("k")))
		b.Close()
		time.Sleep(time.Second) // let the requests to the frozen node time out
	})
}

// While a node is in use, it is probed again in the background. A node that has become unfit loses its
// vote within a minute.
func TestANodeThatIsUsedIsProbedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, f := nodes(3)
		var probes atomic.Int32
		for i := range n {
			n[i].Probe = func(context.Context, string) (driver.Facts, error) {
				probes.Add(1)
				time.Sleep(100 * ms)
				return f[i], nil
			}
		}
		b, err := quorum.New(n, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		p := &process{b, t, driver.NewIdentity("p"), nil}
		claim := p.take(p.mutex("k"))
		for range 60 {
			time.Sleep(ttl / 2)
			took(t, 0, "Renew", func() { claim = p.renew(claim) })
		}
		if got, want := probes.Load(), int32(3*(1+4)); got != want { // once in New, then with the first renewal after each minute
			t.Errorf("probes of three nodes in five minutes: got %d, want %d", got, want)
		}
		f[0].Replica, f[1].Config = true, "another"
		for range 13 {
			time.Sleep(ttl / 2)
			claim = p.renew(claim) // a claim that was already granted can still be renewed
		}
		if _, err := p.try(p.mutex("other")); err == nil || !strings.Contains(err.Error(), "replica") {
			t.Errorf("Acquire a minute after two of three nodes became unfit: got %v, want an error that says so", err)
		}
	})
}

// A node whose clock has jumped has no vote until all earlier leases have expired.
func TestANodeWhoseClockIsSetHasNoVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		p := c.process(t, &quorum.Options{MaxTTL: 20 * time.Second})
		claim := p.take(p.mutex("k"))
		synctest.Wait() // let the requests to the remaining nodes finish
		c.servers[0].step(time.Second)
		claim = p.renew(claim) // the other two nodes are a majority
		c.servers[1].step(-time.Second)
		if _, err := p.Renew(context.Background(), claim); !errors.Is(err, driver.ErrLost) {
			t.Fatalf("Renew after the clocks of two of three nodes were set: got %v, want ErrLost", err)
		}
		time.Sleep(time.Second)
		c.holds(t, "k", 0, 1, 2) // the holder may still be working
		if err := p.Release(t.Context(), claim); !errors.Is(err, driver.ErrLost) {
			t.Errorf("Release: got %v, want ErrLost", err)
		}
		time.Sleep(time.Second)
		c.holds(t, "k")
		if _, err := p.try(p.mutex("k")); err == nil || errors.Is(err, driver.ErrHeld) {
			t.Errorf("Acquire meanwhile: got %v, want an outage", err)
		}
		c.servers[0].step(-time.Second)
		c.servers[1].step(time.Second)
		_, _ = p.try(p.mutex("k")) // the quorum sees the clocks jump back, which also counts as a step
		synctest.Wait()
		time.Sleep(21 * time.Second)
		p.release(p.take(p.mutex("k")))
	})
}

// If the clocks of all nodes seem to jump by the same amount at the same time, the local clock has
// stalled. The lease is then lost, but the nodes keep their votes for the next one.
func TestAStalledLocalClockIsNotBlamedOnTheNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		p := c.process(t, nil)
		claim := p.take(p.mutex("k"))
		synctest.Wait()
		for _, s := range c.servers {
			s.step(7 * time.Second)
		}
		if _, err := p.Renew(context.Background(), claim); !errors.Is(err, driver.ErrLost) {
			t.Errorf("Renew: got %v, want ErrLost", err)
		}
		if err := p.Release(t.Context(), claim); !errors.Is(err, driver.ErrLost) {
			t.Errorf("Release: got %v, want ErrLost", err)
		}
		time.Sleep(time.Second)
		p.release(p.take(p.mutex("k")))
	})
}

// Neither a clock that drifts slightly nor a slow response counts as a clock step.
func TestASlowResponseIsNotMistakenForAClockStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		p := c.process(t, &quorum.Options{Timeout: time.Second})
		claim := p.take(p.mutex("k"))
		synctest.Wait()
		for i := range 20 {
			c.servers[i%3].jitter(time.Duration(i%5) * 200 * ms)
			time.Sleep(time.Second)
			for _, s := range c.servers {
				s.step(5 * ms)
			}
			claim = p.renew(claim)
		}
		p.release(claim)
	})
}

// A node whose clock is far from the other clocks still grants, but its grant is not counted.
func TestANodeWithASkewedClockHasNoVoteOnNewLocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.servers[1].step(2 * time.Second)
		p := c.process(t, nil)
		p.release(p.take(p.mutex("k"))) // the quorum has not noticed the skew yet
		synctest.Wait()
		c.servers[0].set(dead)
		if _, err := p.try(p.mutex("k")); err == nil || errors.Is(err, driver.ErrHeld) {
			t.Errorf("Acquire with one sound node of three: got %v, want an outage", err)
		}
		c.servers[0].set(alive)
		time.Sleep(3 * time.Second)
		p.release(p.take(p.mutex("k")))
	})
}

// If two clocks disagree, either may be wrong. The third clock decides which.
func TestANodeVotesOnceAThirdClockAgreesWithIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.servers[1].step(2 * time.Second)
		c.servers[2].set(dead)
		p := c.process(t, nil)
		if _, err := p.try(p.mutex("k")); err == nil || errors.Is(err, driver.ErrHeld) {
			t.Fatalf("Acquire with two nodes that disagree: got %v, want an outage", err)
		}
		c.servers[2].set(alive)
		c.servers[2].jitter(5 * ms)
		time.Sleep(3 * time.Second)
		p.release(p.take(p.mutex("k")))
	})
}

// The vote counts distinguish contention from an outage, and the error lists each node's response.
func TestErrorsTellWhatEachNodeSaid(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 5)
		var d decisions
		p, q := c.process(t, nil), c.process(t, &quorum.Options{Observer: d.observer()})
		claim := p.take(p.mutex("k"))
		synctest.Wait() // let the requests to the remaining nodes finish
		c.servers[1].set(dead)
		c.servers[2].set(dead)
		held := q.refuse(q.mutex("k")) // the three live nodes report that the key is held
		if held.Holder.ID != claim.ID || held.Last != claim.Grant.Token || held.Left > ttl || held.Left < ttl-ms {
			t.Errorf("HeldError: got %+v, want holder %s, last %d, left %v", *held, claim.ID, claim.Grant.Token, ttl)
		}
		synctest.Wait()
		got := d.last(t, "acquire")
		said := make(map[string]int)
		for _, v := range got.Votes {
			said[v.Said]++
		}
		if got.Outcome != "contended" || said["held"] != 3 || said["unknown"]+said["silent"] != 2 {
			t.Errorf("decision: got %+v, want contended, three held, two unknown or not waited for", got)
		}
		c.servers[3].set(dead)
		_, err := q.try(q.mutex("k"))
		var outage *quorum.NoMajorityError
		if !errors.As(err, &outage) || errors.Is(err, driver.ErrHeld) {
			t.Fatalf("Acquire with two of five nodes: got %v, want a *NoMajorityError", err)
		}
		for _, want := range []string{"acquire", "3 of 5", "b: connection refused (", "failures in a row)", "d: connection refused"} {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("error: got %q, want %q in it", err, want)
			}
		}
	})
}

// The observer must be called for each failure of a node, and for nothing else.
func TestAnObserverIsToldOfEachFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		var mu sync.Mutex
		told := make(map[string]int)
		p := c.process(t, &quorum.Options{Observer: &quorum.Observer{Trouble: func(node, op string, err error) {
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				t.Errorf("trouble of %s with %s: got no error", node, op)
			}
			told[node+" "+op]++
		}}})
		look := func() map[string]int {
			synctest.Wait()
			mu.Lock()
			defer mu.Unlock()
			defer clear(told)
			return maps.Clone(told)
		}
		claim := p.take(p.mutex("k"))
		if got := look(); len(got) > 0 {
			t.Errorf("told of sound nodes: got %v, want nothing", got)
		}
		c.servers[1].set(dead)
		for range 3 {
			claim = p.renew(claim)
		}
		if got, want := look(), map[string]int{"b renew": 3}; !maps.Equal(got, want) {
			t.Errorf("told of three renewals with b dead: got %v, want %v", got, want)
		}
		c.servers[1].set(alive)
		c.servers[2].step(time.Second)
		claim = p.renew(claim)
		if got, want := look(), map[string]int{"c clock": 1}; !maps.Equal(got, want) {
			t.Errorf("told of a renewal after c's clock was set: got %v, want %v", got, want)
		}
		p.release(claim)
	})
}

// If no node can have executed the request, the error must say so with ErrRefused.
func TestARefusalByAllNodesMatchesErrRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, _ := nodes(3)
		for i := range n {
			n[i].Backend = refusing{n[i].Backend}
		}
		b, err := quorum.New(n, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		p := &process{b, t, driver.NewIdentity("p"), nil}
		if _, err := p.try(p.mutex("k")); !errors.Is(err, driver.ErrRefused) {
			t.Errorf("Acquire with all nodes loading: got %v, want ErrRefused", err)
		}
	})
}

type refusing struct{ driver.Backend }

func (refusing) Acquire(context.Context, driver.Claim) (driver.Grant, error) {
	return driver.Grant{}, fmt.Errorf("%w: loading", driver.ErrRefused)
}

// A node whose clock was set forward has expired a lease that its holder still relies on. A new client
// has never seen that clock. It must not count the node's vote, whatever the order of the responses.
func TestANewClientDoesNotTrustAClockThatWasSetAhead(t *testing.T) {
	for _, size := range []int{3, 5} {
		for last := range size {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, size)
				p, q := c.process(t, nil), c.process(t, nil)
				for _, s := range c.servers[size/2+1:] {
					s.set(away)
				}
				claim := p.take(p.mutex("k"))
				for _, s := range c.servers[size/2+1:] {
					s.set(alive)
				}
				set := c.servers[size/2]
				set.step(2 * ttl)
				end(t, set.store, "k")
				c.servers[last].jitter(10 * ms)
				if got, err := q.try(q.mutex("k")); err == nil {
					t.Errorf("%d nodes, number %d answers last: got %+v while another holds the key, want an error", size, last, got)
				}
				_ = p.Release(t.Context(), claim) // may fail, because one node has lost the claim
			})
		}
	}
}

// end releases the only holder of key in the store s.
func end(t *testing.T, s *memory.Store, key string) {
	b := memory.New(s)
	st, err := b.Inspect(t.Context(), key, driver.Query{Limit: 1, AllowStale: true})
	if err != nil || len(st.Holders) != 1 {
		t.Fatalf("Inspect: got %+v, %v, want one holder", st, err)
	}
	if err := b.Release(t.Context(), st.Holders[0].Claim); err != nil {
		t.Fatal(err)
	}
}

// A node that refuses requests is reseeded in the background, at intervals. The observer is told of
// each failed attempt.
func TestANodeThatRefusesIsReseeded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, _ := nodes(3)
		n[2].Backend = refusing{n[2].Backend}
		var asked atomic.Int64
		n[2].Reseed = func(context.Context) error {
			asked.Add(1)
			time.Sleep(100 * ms)
			return driver.ErrRefused
		}
		var failed atomic.Int64
		b, err := quorum.New(n, &quorum.Options{Observer: &quorum.Observer{Trouble: func(node, op string, _ error) {
			if node == "c" && op == "reseed" {
				failed.Add(1)
			}
		}}})
		if err != nil {
			t.Fatal(err)
		}
		p := &process{b, t, driver.NewIdentity("p"), nil}
		for range 40 { // four seconds in total
			p.release(p.take(p.mutex("k")))
			time.Sleep(100 * ms)
		}
		if asked.Load() != 4 || failed.Load() != 4 {
			t.Errorf("in four seconds: got %d reseedings and %d failures told, want 4 and 4", asked.Load(), failed.Load())
		}
		b.Close()
		time.Sleep(time.Second)
	})
}

// ErrClosed tells the caller not to retry.
func TestEveryCallReturnsErrClosedIfTheNodesClientsAreClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, _ := nodes(3)
		var closed atomic.Bool
		for i := range n {
			n[i].Backend = closable{n[i].Backend, &closed}
		}
		b, err := quorum.New(n, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		p := &process{b, t, driver.NewIdentity("p"), nil}
		held := p.take(p.mutex("k"))
		time.Sleep(time.Second)
		closed.Store(true)
		_, errAcquire := p.try(p.mutex("free"))
		_, errRenew := p.Renew(t.Context(), held)
		for call, err := range map[string]error{"Acquire": errAcquire, "Renew": errRenew, "Release": p.Release(t.Context(), held)} {
			if !errors.Is(err, driver.ErrClosed) {
				t.Errorf("%s: got %v, want ErrClosed", call, err)
			}
		}
	})
}

type closable struct {
	driver.Backend
	closed *atomic.Bool
}

func (c closable) Acquire(ctx context.Context, claim driver.Claim) (driver.Grant, error) {
	if c.closed.Load() {
		return driver.Grant{}, driver.ErrClosed
	}
	return c.Backend.Acquire(ctx, claim)
}

func (c closable) Renew(ctx context.Context, claim driver.Claim) (driver.Grant, error) {
	if c.closed.Load() {
		return driver.Grant{}, driver.ErrClosed
	}
	return c.Backend.Renew(ctx, claim)
}

func (c closable) Release(ctx context.Context, claim driver.Claim) error {
	if c.closed.Load() {
		return driver.ErrClosed
	}
	return c.Backend.Release(ctx, claim)
}
