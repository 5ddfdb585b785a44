package goredis_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/driver/drivertest"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis"
	adapter "github.com/pawlock/pawl/redis/goredis"
	"github.com/pawlock/pawl/redis/internal/redistest"
)

func newClusterClient(t testing.TB, c *testserver.Cluster, options ...func(*goredis.ClusterOptions)) *client {
	o := &goredis.ClusterOptions{Addrs: c.Addrs(), ContextTimeoutEnabled: true}
	for _, set := range options {
		set(o)
	}
	rdb := goredis.NewClusterClient(o)
	b := &client{Backend: adapter.New(rdb), ids: driver.NewIdentity("host:1")}
	t.Cleanup(func() {
		b.Close()
		rdb.Close()
	})
	return b
}

// An answer is the outcome of a claim that waited in the queue.
type answer struct {
	claim driver.Claim
	err   error
	at    time.Time
}

// wait acquires claim in the background, waiting in the queue as pawl.Client would. It retries after
// any error but ErrLost.
func (c *client) wait(t testing.TB, claim driver.Claim) <-chan answer {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	done := make(chan answer, 1)
	go func() {
		for {
			g, err := c.lock(ctx, claim)
			if err == nil || errors.Is(err, driver.ErrLost) || ctx.Err() != nil {
				claim.Grant = g
				done <- answer{claim, err, time.Now()}
				return
			}
			time.Sleep(50 * time.Millisecond)
		}
	}()
	return done
}

// awaitLine waits until n claims wait for key.
func (c *client) awaitLine(t testing.TB, key string, n int) {
	t.Helper()
	polltest.Until(t, fmt.Sprintf("%d claims wait for %s", n, key), func() bool {
		s, err := c.Inspect(t.Context(), key, driver.Query{AllowStale: true})
		return err == nil && s.Waiting == n
	})
}

func granted(t testing.TB, done <-chan answer) answer {
	t.Helper()
	a := <-done
	if a.err != nil {
		t.Fatalf("the claim that waited: %v", a.err)
	}
	return a
}

func sharedCluster(t *testing.T) *testserver.Cluster {
	return testserver.Shared(t, "cluster", func(t testing.TB) *testserver.Cluster {
		return testserver.StartCluster(t, testserver.ClusterOptions{Steady: true})
	})
}

func TestConformanceOfACluster(t *testing.T) {
	t.Parallel()
	cluster := sharedCluster(t)
	drivertest.Run(t, drivertest.Harness{
		New: func(t *testing.T) drivertest.Store {
			return drivertest.Store{Connect: func() driver.Backend { return newClusterClient(t, cluster) }}
		},
	})
}

// listeners returns the number of Pub/Sub connections on each master, and the total number of their
// sharded subscriptions.
func listeners(t testing.TB, c *testserver.Cluster) (connections []int, channels int) {
	for _, r := range c.Nodes {
		list := r.Do("CLIENT", "LIST", "TYPE", "pubsub").(string)
		connections = append(connections, strings.Count(list, "\n"))
		for _, m := range regexp.MustCompile(` ssub=(\d+) `).FindAllStringSubmatch(list, -1) {
			n := 0
			fmt.Sscan(m[1], &n)
			channels += n
		}
	}
	return connections, channels
}

// The keys are spread over all masters, and include names with special characters.
func TestAHandoverOnAClusterNeedsNoPoll(t *testing.T) {
	t.Parallel()
	cluster := testserver.StartCluster(t, testserver.ClusterOptions{Steady: true})
	holder, other := newClusterClient(t, cluster), newClusterClient(t, cluster)
	rdb := goredis.NewClusterClient(&goredis.ClusterOptions{Addrs: cluster.Addrs()})
	t.Cleanup(func() { rdb.Close() })
	ear := &overheard{Node: adapter.NewNode(rdb)}
	other.Close()
	var err error
	if other.Backend, err = redis.New(ear, nil); err != nil {
		t.Fatal(err)
	}
	keys := []string{"a b", "{}", "x{y z}%", "a}b", "é\n"}
	for i := range 10 {
		keys = append(keys, fmt.Sprint("k", i))
	}
	held := make(map[string]driver.Claim)
	waiting := make(map[string]<-chan answer)
	for _, key := range keys {
		held[key] = holder.must(t, holder.mutex(key))
		waiting[key] = other.wait(t, other.mutex(key))
	}
	polltest.Until(t, "all listen", func() bool {
		_, channels := listeners(t, cluster)
		return channels == len(keys)
	})
	if got, _ := listeners(t, cluster); !slices.Equal(got, []int{1, 1, 1}) {
		t.Errorf("connections that listen: got %v, want one to each master", got)
	}
	for _, key := range keys {
		other.awaitLine(t, key, 1)
	}
	for _, key := range keys {
		holder.release(t, held[key])
		id := granted(t, waiting[key]).claim.ID
		polltest.Until(t, "the waiter has heard its call", func() bool { _, ok := ear.payloads.Load("go " + id); return ok })
	}
}

// An overheard node records the messages that its subscriptions receive.
type overheard struct {
	redis.Node
	payloads sync.Map
}

func (o *overheard) Subscribe(ctx context.Context, home, channel string) (redis.Subscription, error) {
	s, err := o.Node.Subscribe(ctx, home, channel)
	return tapped{s, o}, err
}

type tapped struct {
	redis.Subscription
	by *overheard
}

func (s tapped) Receive(ctx context.Context) (redis.Message, error) {
	m, err := s.Subscription.Receive(ctx)
	s.by.payloads.Store(m.Payload, true)
	return m, err
}

// While a slot migrates, the server rejects requests with several keys. The holder must keep its lock
// through the migration, and the waiters their places.
func TestASlotMovesUnderAHolderAndAWaiter(t *testing.T) {
	t.Parallel()
	cluster := testserver.StartCluster(t, testserver.ClusterOptions{Steady: true})
	holder, other := newClusterClient(t, cluster), newClusterClient(t, cluster)
	rdb := goredis.NewClusterClient(&goredis.ClusterOptions{Addrs: cluster.Addrs(), ContextTimeoutEnabled: true})
	t.Cleanup(func() { rdb.Close() })
	holder.Close()
	var err error
	if holder.Backend, err = redis.New(redistest.UnhurriedNode(adapter.NewNode(rdb)), nil); err != nil {
		t.Fatal(err)
	}
	held := holder.must(t, holder.mutex("k"))
	first := other.wait(t, other.mutex("k"))
	other.awaitLine(t, "k", 1)
	second := other.wait(t, other.mutex("k"))
	other.awaitLine(t, "k", 2)
	polltest.Until(t, "they listen", func() bool { _, n := listeners(t, cluster); return n == 1 })

	slot, from := cluster.Slot("lock:k"), cluster.Master("lock:k")
	to := cluster.Nodes[(slices.Index(cluster.Nodes, from)+1)%3]
	cluster.BeginMove(slot, from, to)
	if _, err := holder.Renew(t.Context(), held); err != nil && !errors.Is(err, driver.ErrRefused) {
		t.Errorf("Renew while the slot moves: got %v, want nil or ErrRefused", err)
	}
	if _, err := other.Acquire(t.Context(), other.mutex("k")); !errors.Is(err, driver.ErrHeld) && !errors.Is(err, driver.ErrRefused) {
		t.Errorf("Acquire while the slot moves: got %v, want ErrHeld or ErrRefused", err)
	}
	const fresh = "{lock:k}:new"
	if _, err := other.Acquire(t.Context(), other.mutex(fresh)); err != nil && !errors.Is(err, driver.ErrRefused) {
		t.Errorf("Acquire of a free key of the slot while it moves: got %v, want nil or ErrRefused", err)
	}
	cluster.EndMove(slot, from, to)

	polltest.Until(t, "the hold goes on", func() bool {
		g, err := holder.Renew(t.Context(), held)
		if err != nil && !errors.Is(err, driver.ErrRefused) || err == nil && g.Token != held.Grant.Token {
			t.Fatalf("Renew after the slot has moved: got %+v, %v, want the same token", g, err)
		}
		return err == nil
	})
	polltest.Until(t, "they listen at the new master", func() bool {
		return strings.Contains(to.Do("CLIENT", "LIST", "TYPE", "pubsub").(string), " ssub=1 ")
	})
	holder.release(t, held)
	a := granted(t, first)
	if a.claim.Grant.Token <= held.Grant.Token {
		t.Errorf("token after the slot has moved: got %d, want more than %d", a.claim.Grant.Token, held.Grant.Token)
	}
	released := time.Now()
	other.release(t, a.claim)
	b := granted(t, second)
	t.Logf("the hand-over at the new master took %v", b.at.Sub(released))
	other.release(t, b.claim)
}

// The lock has reached the replica, so it survives the master's death, and the waiter keeps waiting.
func TestAClusterFailsOverUnderAHolderAndAWaiter(t *testing.T) {
	t.Parallel()
	cluster := testserver.StartCluster(t, testserver.ClusterOptions{Replicas: 1, Steady: true})
	holder, other := newClusterClient(t, cluster), newClusterClient(t, cluster)
	locks, err := pawl.New(holder.Backend, &pawl.Options{TTL: time.Minute, RenewEvery: 500 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	defer locks.Close()
	lease, err := locks.Mutex("k").Acquire(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	waiting := other.wait(t, other.mutex("k"))
	other.awaitLine(t, "k", 1)

	master := cluster.Master("lock:k")
	replica := cluster.Replica(master)
	polltest.Until(t, "the replica has the lock", func() bool { v, _ := replica.Try("DBSIZE"); return v == int64(6) }) // with the marker and the roll
	replica.SkipPauses()                                                                                               // it may lack the last beat
	master.Kill()
	cluster.Promote(replica, "TAKEOVER") // by hand, because automatic failover would also treat slow nodes as dead
	before := lease.Deadline()
	polltest.Until(t, "the lease is renewed", func() bool { return lease.Deadline().After(before) || !lease.Valid() })
	if err := lease.Check(0); err != nil {
		t.Fatalf("the lease over a failover that lost nothing: %v", err)
	}
	if err := lease.Release(t.Context()); err != nil {
		t.Errorf("Release after the failover: %v", err)
	}
	a := granted(t, waiting)
	if a.claim.Grant.Token <= lease.Token().Number {
		t.Errorf("token after the failover: got %d, want more than %d", a.claim.Grant.Token, lease.Token().Number)
	}
	other.release(t, a.claim)
}

func TestListOfAClusterHasTheKeysOfAllMasters(t *testing.T) {
	t.Parallel()
	cluster, prefix := sharedCluster(t), testserver.Unique()
	c := newClusterClient(t, cluster)
	masters := make(map[*testserver.Redis]bool)
	var want []string
	for i := range 30 {
		key := fmt.Sprintf("%s-{%02[2]d}", prefix, i)
		c.must(t, c.mutex(key))
		masters[cluster.Master("lock:"+key)] = true
		want = append(want, key)
	}
	if len(masters) != 3 {
		t.Fatalf("the keys are on %d masters, want 3", len(masters))
	}
	var got []string
	for h, err := range c.List(t.Context(), prefix+"-") {
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, h.Key)
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("List: got %q, want %q", got, want)
	}
}

func TestTheRightsInTheProtocolAreEnoughForACluster(t *testing.T) {
	t.Parallel()
	cluster := testserver.StartCluster(t, testserver.ClusterOptions{Steady: true})
	for _, r := range cluster.Nodes {
		for _, rule := range aclRules(t) {
			var words []any
			for _, w := range rule {
				words = append(words, w)
			}
			r.Do(words...)
		}
	}
	c := newClusterClient(t, cluster, func(o *goredis.ClusterOptions) {
		o.Username, o.Password, o.DisableIdentity = "locker", "secret", true
	})
	for i := range 6 {
		key := fmt.Sprint("k", i)
		held := c.must(t, c.mutex(key))
		waiting := c.wait(t, c.mutex(key))
		master := cluster.Master("lock:" + key)
		polltest.Until(t, "the waiter listens", func() bool {
			return len(master.Do("PUBSUB", "SHARDCHANNELS", "pawl:wake:{lock:"+key+"}:*").([]any)) == 1
		})
		c.awaitLine(t, key, 1)
		c.release(t, held)
		c.release(t, granted(t, waiting).claim)
	}
	for _, err := range c.List(t.Context(), "") {
		if err != nil {
			t.Errorf("List: %v", err)
		}
	}
	// Migrating a slot unsubscribes its channels, and redirects its commands.
	held := c.must(t, c.mutex("k"))
	slot, from := cluster.Slot("lock:k"), cluster.Master("lock:k")
	to := cluster.Nodes[(slices.Index(cluster.Nodes, from)+1)%3]
	cluster.BeginMove(slot, from, to)
	c.Acquire(t.Context(), c.mutex("{lock:k}:new")) // ASK
	cluster.EndMove(slot, from, to)
	polltest.UntilRecovered(t, "the release", func() error { return c.Release(t.Context(), held) })
	for _, r := range cluster.Nodes {
		if log := r.Do("ACL", "LOG"); !reflect.DeepEqual(log, []any{}) {
			t.Errorf("the server denied something: %v", log)
		}
	}
}
