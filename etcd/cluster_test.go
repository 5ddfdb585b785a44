package etcd_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/etcd"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// threeMembers starts a cluster, and returns its members,
// the leader first.
func threeMembers(t testing.TB, current bool) []*testserver.Etcd {
	t.Helper()
	members := testserver.StartEtcd(t, testserver.EtcdOptions{Members: 3, Current: current})
	var i int
	polltest.Until(t, "a member leads", func() bool { // poll, because a pause of a second causes a new election
		i = slices.IndexFunc(members, func(m *testserver.Etcd) bool { return isLeader(t, m) })
		return i >= 0
	})
	members[0], members[i] = members[i], members[0]
	return members
}

func isLeader(t testing.TB, m *testserver.Etcd) bool {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	st, err := connect(t, m.Addr).Status(ctx, m.Addr)
	return err == nil && st.Leader == st.Header.MemberId
}

// mustAcquire uses Acquire, not TryAcquire, because an election or a stall can take longer than one
// attempt.
func mustAcquire(t testing.TB, lock *pawl.Lock) *pawl.Lease {
	t.Helper()
	lease, ok := <-acquireLater(t, lock)
	if !ok {
		t.FailNow() // acquireLater has reported the error
	}
	return lease
}

func addrs(members []*testserver.Etcd) []string {
	var list []string
	for _, m := range members {
		list = append(list, m.Addr)
	}
	return list
}

// One of three members, the leader or a follower, is killed or frozen. The holder must keep the lock
// for longer than its TTL, no other client may get it, and the next token must be higher. The member's
// return must change nothing, although a thawed leader considers the etcd leases that it knew expired,
// and revokes them.
func TestAHeldLockSurvivesTheLossOfOneMember(t *testing.T) {
	if testing.Short() {
		t.Skip("takes 25 s")
	}
	t.Parallel()
	const ttl = 18 * time.Second // two thirds of it are longer than an election and a stall of the machine
	for victim, who := range []string{"leader", "follower"} {
		for _, how := range []string{"killed", "frozen", "frozen, old release"}[:3-victim] {
			t.Run(who+" "+how, func(t *testing.T) {
				t.Parallel()
				members := threeMembers(t, how != "frozen, old release")
				store := connect(t, addrs(members)...)
				a, b := newClient(t, etcd.New(store, nil), ttl), newClient(t, etcd.New(connect(t, addrs(members)...), nil), ttl)
				lease := mustAcquire(t, a.Mutex("k"))
				next := acquireLater(t, b.Mutex("k"))
				if how == "killed" {
					members[victim].Kill()
				} else {
					members[victim].Stop()
				}
				holdsFor(t, lease, next, ttl+2*time.Second)
				if how == "killed" {
					members[victim].Start()
				} else {
					members[victim].Continue()
				}
				holdsFor(t, lease, next, 3*time.Second)
				mustRelease(t, lease)
				select {
				case second, ok := <-next:
					if ok && second.Token().Number <= lease.Token().Number {
						t.Errorf("token: got %d after %d", second.Token().Number, lease.Token().Number)
					}
				case <-time.After(patience):
					t.Error("the next in the queue did not get the lock")
				}
			})
		}
	}
}

// holdsFor checks that lease stays valid for d, and that no other lease arrives on next.
func holdsFor(t testing.TB, lease *pawl.Lease, next <-chan *pawl.Lease, d time.Duration) {
	t.Helper()
	select {
	case <-lease.Context(t.Context()).Done():
		t.Fatalf("the lease was lost: %v", context.Cause(lease.Context(t.Context())))
	case <-next:
		t.Fatal("another got the lock while it was held")
	case <-time.After(d):
	}
}

// While two of three members are frozen, no client gets a lock, and none is told that the lock is
// held. A holder learns of its loss before another client can get the lock. When the members are back,
// the lock works again.
func TestAMinorityGrantsNothing(t *testing.T) {
	if testing.Short() {
		t.Skip("takes 10 s")
	}
	t.Parallel()
	members := threeMembers(t, true)
	a := newClient(t, etcd.New(connect(t, addrs(members)...), nil), 10*time.Second)
	b := etcd.New(connect(t, members[2].Addr), nil)
	lease := mustAcquire(t, a.Mutex("k"))
	members[0].Stop()
	members[1].Stop()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
	defer cancel()
	for _, key := range []string{"k", "free"} {
		c := claim(driver.NewIdentity("t"))
		c.Key = key
		if g, err := b.Acquire(ctx, c); err == nil || errors.Is(err, driver.ErrHeld) || errors.Is(err, driver.ErrLost) {
			t.Errorf("Acquire of %q with a majority frozen: got %+v, %v, want an error that leaves the outcome open", key, g, err)
		}
	}
	lostBecause(t, lease, driver.Expired)
	members[0].Continue()
	members[1].Continue()
	ctx, cancel = context.WithTimeout(t.Context(), patience)
	defer cancel()
	again, err := a.Mutex("k").Acquire(ctx)
	if err != nil {
		t.Fatalf("Acquire with all members back: %v", err)
	}
	if again.Token().Number <= lease.Token().Number {
		t.Errorf("token: got %d after %d", again.Token().Number, lease.Token().Number)
	}
}

func TestACutOffHolderIsToldBeforeTheNextIsGranted(t *testing.T) {
	if testing.Short() {
		t.Skip("takes 15 s")
	}
	t.Parallel()
	const ttl = 10 * time.Second
	for name, cut := range map[string]func(p *testserver.Proxy){
		"silently":   (*testserver.Proxy).Blackhole,
		"by a reset": func(p *testserver.Proxy) { p.Refuse(); p.Reset() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			in := newArea(t, true)
			proxy := testserver.StartProxy(t, in.addr)
			lease := mustAcquire(t, newClient(t, in.backend(proxy.Addr), ttl).Mutex("k"))
			cut(proxy)
			second := mustAcquire(t, onRequest(t, in.backend(in.addr)).Mutex("k"))
			if lease.Valid() {
				t.Error("the next was granted, and the lease of the holder is valid")
			}
			lostBecause(t, lease, driver.Expired)
			if second.Token().Number <= lease.Token().Number {
				t.Errorf("token: got %d after %d", second.Token().Number, lease.Token().Number)
			}
			proxy.Heal()
			if err := storetest.Release(t.Context(), lease); !errors.Is(err, pawl.ErrLost) {
				t.Errorf("Release of the first: got %v, want ErrLost", err)
			}
		})
	}
}

// A process that dies without releasing stops renewing, so its semaphore units become free after the
// TTL.
func TestUnitsOfADeadProcessComeBack(t *testing.T) {
	t.Parallel()
	a := newArea(t, false)
	b := onRequest(t, a.backend(a.addr)) // with this TTL, only its watch can wake it in time
	c := claim(driver.NewIdentity("dead"))
	c.TTL = 4 * time.Second
	c.Weight, c.Capacity = 1, 2
	g, err := a.patient().Acquire(t.Context(), c)
	if err != nil || g.TTL != c.TTL {
		t.Fatalf("got a lease of %v, %v, want one of %v", g.TTL, err, c.TTL)
	}
	mustAcquire(t, b.Semaphore("k", 2))
	mustRelease(t, mustAcquire(t, b.Semaphore("k", 2)))
}
