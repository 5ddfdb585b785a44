package zookeeper_test

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/recipetest"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/internal/workers"
	"github.com/pawlock/pawl/zookeeper"
)

var faultsFor = flag.Duration("zookeeper.faults", 8*time.Second, "how long the servers and wires of an ensemble are made to fail")

// An ensemble is a group of ZooKeeper servers, some of which may be down.
type ensemble []*testserver.ZooKeeper

// find waits until a server is in the given mode, "leader" or "follower", and returns it.
func (e ensemble) find(t *testing.T, mode string) *testserver.ZooKeeper {
	t.Helper()
	var found *testserver.ZooKeeper
	polltest.UntilNil(t, "there is a "+mode, func() error {
		for _, s := range e {
			if m, err := s.Mode(); err == nil && m == mode {
				found = s
				return nil
			}
		}
		return errors.New("there is none")
	})
	return found
}

// A station is a client with its own proxy to each server.
type station struct {
	client  *pawl.Client
	proxies []*testserver.Proxy
}

// station returns a client of all servers. If first is not nil, the client's first connection goes to
// that server.
func (e ensemble) station(t *testing.T, ttl, session time.Duration, first *testserver.ZooKeeper) *station {
	t.Helper()
	s := new(station)
	var addrs []string
	for _, server := range e {
		p := testserver.StartProxy(t, server.Addr)
		if first != nil && server != first {
			p.Refuse()
		}
		s.proxies, addrs = append(s.proxies, p), append(addrs, p.Addr)
	}
	b, err := zookeeper.New(addrs, &zookeeper.Options{Root: zookeeper.RootOf(t), SessionTimeout: session, TickTime: testserver.ZooKeeperTick, Dial: zookeeper.Dial})
	if err != nil {
		t.Fatal(err)
	}
	polltest.UntilNil(t, "the client is connected", func() error {
		_, err := b.Inspect(t.Context(), "none", driver.Query{Limit: 1})
		return err
	})
	s.heal()
	if s.client, err = pawl.New(b, &pawl.Options{TTL: ttl, RenewEvery: min(ttl/3, time.Second)}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		s.client.Close()
		b.Close()
	})
	return s
}

func (s *station) all(do func(*testserver.Proxy)) {
	for _, p := range s.proxies {
		do(p)
	}
}

func (s *station) heal() { s.all((*testserver.Proxy).Heal) }

// try calls TryAcquire until a server responds, and returns the result.
func (s *station) try(t *testing.T, key string) error {
	t.Helper()
	return firstAnswer(t, func() error {
		_, err := s.client.Mutex(key).TryAcquire(t.Context())
		return err
	})
}

// firstAnswer retries request while the client is disconnected, and returns the first response,
// whatever it is. It is for clients whose connection the test has broken.
func firstAnswer(t *testing.T, request func() error) (answer error) {
	t.Helper()
	polltest.UntilNil(t, "a server answers", func() error {
		if answer = request(); disconnected(answer) {
			return answer
		}
		return nil
	})
	return answer
}

func disconnected(err error) bool {
	_, broken := errors.AsType[*net.OpError](err)
	return broken || errors.Is(err, zk.ErrConnectionClosed) || errors.Is(err, zk.ErrSessionExpired) || errors.Is(err, workers.ErrNoAnswer) ||
		err != nil && strings.Contains(err.Error(), "no server can be reached")
}

// The subtests share three servers, which they kill and freeze in turn.
func TestThreeServers(t *testing.T) {
	t.Parallel()
	servers := ensemble(testserver.StartZooKeeper(t, 3, "syncLimit=45")) // so that a pause of the machine causes no election
	t.Run("a lock survives the loss of one", func(t *testing.T) { survives(t, servers) })
	t.Run("a session lasts for as long as was granted", func(t *testing.T) { lasts(t, servers) })
	t.Run("a leader that is cut off refuses nothing", func(t *testing.T) { cutOffLeader(t, servers) })
	t.Run("one of three grants nothing", func(t *testing.T) { minority(t, servers) })
	t.Run("what clients saw is sound", func(t *testing.T) { sound(t, servers) })
}

// survives checks that a lease is kept when the holder's server, a follower or the leader, is killed
// or frozen.
func survives(t *testing.T, servers ensemble) {
	const ttl = 30 * time.Second
	for _, fault := range []struct {
		name, mode   string
		strike, mend func(*testserver.ZooKeeper)
	}{
		{"a follower is killed", "follower", (*testserver.ZooKeeper).Kill, (*testserver.ZooKeeper).Start},
		{"a follower freezes", "follower", (*testserver.ZooKeeper).Stop, (*testserver.ZooKeeper).Continue},
		{"the leader is killed", "leader", (*testserver.ZooKeeper).Kill, (*testserver.ZooKeeper).Start},
		{"the leader freezes", "leader", (*testserver.ZooKeeper).Stop, (*testserver.ZooKeeper).Continue},
	} {
		t.Run(fault.name, func(t *testing.T) {
			victim := servers.find(t, fault.mode)
			holder, other := servers.station(t, ttl, 40*time.Second, victim), servers.station(t, ttl, 40*time.Second, nil)
			lease, err := holder.client.Mutex(fault.name).Acquire(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			fault.strike(victim)
			struck := time.Now()
			polltest.UntilNil(t, "the lease is renewed at another server", func() error {
				switch {
				case lease.Context(t.Context()).Err() != nil:
					t.Fatalf("%v after the fault: %v", time.Since(struck), context.Cause(lease.Context(t.Context())))
				case lease.Deadline().Before(struck.Add(ttl + time.Second)): // no renewal sent a second or more after the fault has succeeded yet
					return fmt.Errorf("it ends %v after the fault", lease.Deadline().Sub(struck))
				}
				return nil
			})
			t.Logf("renewed within %v", time.Since(struck))
			if err := other.try(t, fault.name); !errors.Is(err, pawl.ErrHeld) {
				t.Fatalf("the other: got %v, want ErrHeld", err)
			}
			if err := storetest.Release(t.Context(), lease); err != nil {
				t.Errorf("Release: %v", err)
			}
			fault.mend(victim)
			next, err := other.client.Mutex(fault.name).Acquire(t.Context())
			if err != nil || next.Token().Number <= lease.Token().Number {
				t.Fatalf("the next: got %v, %v, want a token above %d", next, err, lease.Token().Number)
			}
			next.Release(t.Context())
		})
	}
}

// A holder that is cut off from all servers must learn of its loss before another client gets the
// lock, even if its session timeout is long.
func TestAPartitionedHolderIsToldFirst(t *testing.T) {
	t.Parallel()
	servers := ensemble{{Addr: zookeeper.SharedServer(t)}}
	const ttl = shortTTL
	for _, session := range []time.Duration{ttl*5/4 + time.Second, long} { // the claim may expire with its session or with its TTL
		t.Run(session.String(), func(t *testing.T) {
			t.Parallel()
			holder, other := servers.station(t, ttl, session, nil), servers.station(t, 3*time.Minute, long, nil)
			key := session.String()
			var lease *pawl.Lease
			err := polltest.Answer(t.Context(), func() (err error) {
				lease, err = holder.client.Mutex(key).Acquire(t.Context())
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
			granted := make(chan time.Time, 1)
			go func() {
				next, err := other.client.Mutex(key).Acquire(t.Context())
				defer func() { granted <- time.Now() }()
				if lease.Valid() {
					t.Error("the other has the lock, and the holder knows nothing")
				}
				if err != nil || next.Token().Number <= lease.Token().Number {
					t.Errorf("the other: got %v, %v, want a token above %d", next, err, lease.Token().Number)
				}
			}()
			holder.all((*testserver.Proxy).Blackhole)
			<-lease.Context(t.Context()).Done()
			told := time.Now()
			if cause := context.Cause(lease.Context(t.Context())); !errors.Is(cause, pawl.ErrLost) {
				t.Errorf("cause: got %v, want ErrLost", cause)
			}
			at := <-granted
			t.Logf("told %v before the other was granted the lock", at.Sub(told))
			holder.heal()
			if err := holder.try(t, key); !errors.Is(err, pawl.ErrHeld) {
				t.Errorf("the holder tries again: got %v, want ErrHeld", err)
			}
			if err := lease.Release(t.Context()); !errors.Is(err, pawl.ErrLost) {
				t.Errorf("Release of the lost lease: got %v, want ErrLost", err)
			}
		})
	}
}

// When a session expires, its claims are gone. The same backend then acquires new ones in a new
// session, and must not rely on any node of the old session.
func TestASessionThatExpired(t *testing.T) {
	t.Parallel()
	addr := zookeeper.SharedServer(t)
	proxy := testserver.StartProxy(t, addr)
	b, err := zookeeper.New([]string{proxy.Addr}, &zookeeper.Options{Root: zookeeper.RootOf(t), SessionTimeout: 24 * time.Second, TickTime: testserver.ZooKeeperTick, Dial: zookeeper.Dial})
	if err != nil {
		t.Fatal(err)
	}
	u := user{b, t, driver.NewIdentity("t")}
	t.Cleanup(func() { u.Close() })
	raw := rawClient(t, addr)
	nodes := func() []string {
		names, _, err := raw.Children(zookeeper.RootOf(t) + "/k")
		if err != nil && !errors.Is(err, zk.ErrNoNode) { // the server deletes the key's node once it is empty
			t.Fatal(err)
		}
		return names
	}
	const ttl = 19 * time.Second
	ctx, cancel := context.WithTimeout(t.Context(), long)
	defer cancel()
	held := u.await(ctx, u.mutex("k", ttl))
	waits := u.mutex("k", ttl)
	u.refuse(waits)
	proxy.Blackhole()
	polltest.UntilNil(t, "the session expires", func() error {
		if left := nodes(); len(left) > 0 {
			return fmt.Errorf("%q are there", left)
		}
		return nil
	})
	proxy.Heal()
	u.lost(held)
	if err := u.Release(t.Context(), held); !errors.Is(err, driver.ErrLost) {
		t.Errorf("Release of what was lost: got %v, want ErrLost", err)
	}
	next := u.await(ctx, waits) // the waiter joins the queue again
	if next.Grant.Token <= held.Grant.Token {
		t.Errorf("token in the new session: got %d, want more than %d", next.Grant.Token, held.Grant.Token)
	}
	if left := nodes(); len(left) != 1 {
		t.Errorf("nodes: got %q, want one", left)
	}
}

// sound repeatedly kills or freezes a server, cuts off a client, or breaks its connections. It checks
// that the history of the clients' leases has no violation at all.
func sound(t *testing.T, servers ensemble) {
	if testing.Short() {
		t.Skip("takes 15 s")
	}
	var (
		stations []*station
		clients  []*pawl.Client
	)
	for range 4 {
		s := servers.station(t, 2*time.Second, 40*time.Second, nil)
		stations, clients = append(stations, s), append(clients, s.client)
	}
	server := func() *testserver.ZooKeeper { return servers[rand.IntN(len(servers))] }
	client := func() *station { return stations[rand.IntN(len(stations))] }
	recipetest.Faults(t, *faultsFor, 1500*time.Millisecond, clients, map[string]func(){
		"killed": func() {
			z := server()
			z.Kill()
			time.Sleep(rand.N(time.Second))
			z.Start()
		},
		"frozen": func() {
			z := server()
			z.Stop()
			time.Sleep(rand.N(3 * time.Second))
			z.Continue()
		},
		"cut off": func() {
			s := client()
			s.all((*testserver.Proxy).Blackhole)
			time.Sleep(rand.N(3 * time.Second))
			s.heal()
		},
		"lost answers": func() {
			s := client()
			s.all(func(p *testserver.Proxy) { p.Drop(testserver.Replies) })
			time.Sleep(rand.N(500 * time.Millisecond))
			s.all((*testserver.Proxy).Cut)
			s.heal()
			s.all((*testserver.Proxy).Cut)
		},
		"reset": func() {
			s := client()
			for range 5 {
				s.all((*testserver.Proxy).Reset)
				time.Sleep(rand.N(100 * time.Millisecond))
			}
		},
	})
}

// After Close, and once nothing is held, every call returns ErrClosed immediately.
func TestAClosedBackendIsFinal(t *testing.T) {
	t.Parallel()
	b := connect(t, zookeeper.SharedServer(t))
	c, err := pawl.New(b, nil)
	if err != nil {
		t.Fatal(err)
	}
	lease, err := c.Mutex("k").Acquire(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := storetest.Release(t.Context(), lease); err != nil {
		t.Fatal(err)
	}
	b.Close()
	_, errAcquire := c.Mutex("free").Acquire(t.Context())
	_, errTry := c.Mutex("free").TryAcquire(t.Context())
	_, errInspect := c.Inspect(t.Context(), "k")
	for call, err := range map[string]error{"Acquire": errAcquire, "TryAcquire": errTry, "Inspect": errInspect} {
		if !errors.Is(err, pawl.ErrClosed) {
			t.Errorf("%s after Close of the backend: got %v, want ErrClosed", call, err)
		}
	}
	if err := c.Close(); err != nil {
		t.Errorf("Close: %v", err)
	}
}
