package etcd_test

import (
	"context"
	"flag"
	"math/rand/v2"
	"os"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/etcd"
	"github.com/pawlock/pawl/internal/testkit/recipetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

var faultsFor = flag.Duration("etcd.faults", 15*time.Second, "how long the members of a cluster are made to fail")

func TestMain(m *testing.M) { os.Exit(testserver.Run(m)) }

// Members of a cluster of three are killed and come back, or freeze for longer than an
// election takes. Clients are cut off and lose answers, and the history is compacted.
// Still two clients never rely on the same unit at once, no two grants share a token, and
// tokens rise in the order of the grants.
//
// On a busy machine its short TTL leaves too little time for an answer.
func TestNobodyOverlapsWhileMembersFail(t *testing.T) {
	if testing.Short() {
		t.Skip("takes 15 s")
	}
	testserver.Needs(t, testserver.Machine)
	members := threeMembers(t, true)
	store := connect(t, addrs(members)...)
	var (
		wires   [][]*testserver.Proxy // each client's proxies to the members
		clients []*pawl.Client
	)
	for range 5 {
		var proxies []*testserver.Proxy
		var through []string
		for _, m := range members {
			p := testserver.StartProxy(t, m.Addr)
			proxies, through = append(proxies, p), append(through, p.Addr)
		}
		wires, clients = append(wires, proxies), append(clients, newClient(t, etcd.New(connect(t, through...), nil), 3*time.Second))
	}
	// member returns the leader or a follower, or any member if there is no leader.
	member := func(leader bool) *testserver.Etcd {
		for _, i := range rand.Perm(len(members)) {
			if leads(members[i], store) == leader {
				return members[i]
			}
		}
		return members[0]
	}
	kill := func(m *testserver.Etcd) {
		m.Kill()
		time.Sleep(rand.N(2 * time.Second))
		m.Start()
	}
	freeze := func(m *testserver.Etcd) {
		m.Stop()
		time.Sleep(rand.N(4 * time.Second))
		m.Continue()
	}
	recipetest.Faults(t, *faultsFor, time.Second, clients, map[string]func(){
		"killed the leader": func() { kill(member(true)) },
		"killed a follower": func() { kill(member(false)) },
		"froze the leader":  func() { freeze(member(true)) },
		"froze a follower":  func() { freeze(member(false)) },
		"cut a client off": func() {
			wire := wires[rand.IntN(len(wires))]
			for _, p := range wire {
				p.Blackhole()
			}
			time.Sleep(rand.N(5 * time.Second))
			for _, p := range wire {
				p.Heal()
			}
		},
		"lost answers": func() {
			wire := wires[rand.IntN(len(wires))]
			for _, p := range wire {
				p.Drop(testserver.Replies)
			}
			time.Sleep(rand.N(500 * time.Millisecond))
			for _, p := range wire {
				p.Heal()
				p.Reset()
			}
		},
		"compacted": func() {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			if resp, err := store.Get(ctx, "x"); err == nil {
				_, _ = store.Compact(ctx, resp.Header.Revision)
			}
		},
	})
}

// leads asks a member whether it is the leader.
func leads(m *testserver.Etcd, store *clientv3.Client) bool {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	st, err := store.Status(ctx, m.Addr)
	return err == nil && st.Leader == st.Header.MemberId
}
