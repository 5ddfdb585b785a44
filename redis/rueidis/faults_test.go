package rueidis_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/polltest"
	"github.com/pawlock/pawl/internal/testserver"
	"github.com/pawlock/pawl/redis"
	adapter "github.com/pawlock/pawl/redis/rueidis"
)

func TestCallsReturnAtTheDeadline(t *testing.T) {
	for _, crowd := range []int{1, 8} { // alone, and with others on the same connection
		t.Run(fmt.Sprintf("%d at a time", crowd), func(t *testing.T) {
			s := testserver.StartRedis(t, testserver.RedisOptions{})
			p := testserver.StartProxy(t, s.Addr)
			user := connect(t, p.Addr, func(o *rueidis.ClientOption) { o.ConnWriteTimeout, o.PipelineMultiplex = patience, -1 })
			c := newClientOf(t, adapter.NewNode(user), nil)
			held := c.must(t, c.mutex("held"))
			p.Blackhole()
			for name, call := range map[string]func(context.Context) error{
				"Acquire": func(ctx context.Context) error { _, err := c.Acquire(ctx, c.mutex("k")); return err },
				"Renew":   func(ctx context.Context) error { _, err := c.Renew(ctx, held); return err },
				"Release": func(ctx context.Context) error { return c.Release(ctx, held) },
				"Inspect": func(ctx context.Context) error { _, err := c.Inspect(ctx, "k", 1); return err },
			} {
				var all sync.WaitGroup
				for range crowd {
					all.Go(func() {
						ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
						defer cancel()
						began := time.Now()
						err := call(ctx)
						if took := time.Since(began); took > patience/2 || err == nil || errors.Is(err, driver.ErrHeld) {
							t.Errorf("%s through a wire that lets nothing pass: got %v after %v, want an error after 100ms", name, err, took)
						}
					})
				}
				all.Wait()
			}
			p.Heal()
			polltest.Until(t, "the client works again", func() bool {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				_, err := c.Inspect(ctx, "k", 1)
				return err == nil
			})
			c.release(t, c.must(t, c.mutex("after")))
		})
	}
}

func TestARequestIsSentOnce(t *testing.T) {
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	p := testserver.StartProxy(t, s.Addr)
	user := connect(t, p.Addr, func(o *rueidis.ClientOption) {
		o.PipelineMultiplex = -1             // one connection, which is there by then
		o.Dialer.KeepAlive = 5 * time.Minute // no pings, whose answers would be lost too
	})
	c := newClientOf(t, adapter.NewNode(user), nil)
	for range 2 { // then the server has all scripts
		c.release(t, c.must(t, c.mutex("before")))
	}
	before := evaluations(s)
	p.Drop(testserver.Replies)
	outcome := make(chan error, 1)
	go func() { _, err := c.Acquire(t.Context(), c.mutex("k")); outcome <- err }()
	polltest.Until(t, "the answer is lost", func() bool { return p.Lost(testserver.Replies) > 0 })
	p.Heal()
	p.Cut()
	if err := <-outcome; err == nil || errors.Is(err, driver.ErrRefused) {
		t.Errorf("Acquire whose answer was lost: got %v, want an unknown outcome", err)
	}
	polltest.Until(t, "the client works again", func() bool { return user.Do(t.Context(), user.B().Ping().Build()).Error() == nil })
	if got := evaluations(s) - before; got != 1 {
		t.Errorf("the server got the request %d times, want once", got)
	}
	st, err := c.Inspect(t.Context(), "k", 1)
	if err != nil || len(st.Holders) != 1 {
		t.Errorf("the key of the lost answer: got %+v, %v, want its one holder", st, err)
	}
}

// evaluations counts the scripts that s has run.
func evaluations(s *testserver.Redis) int { return calls(s, "eval") + calls(s, "evalsha") }

func calls(s *testserver.Redis, command string) (n int) {
	for line := range strings.Lines(s.Do("INFO", "commandstats").(string)) {
		if _, err := fmt.Sscanf(line, "cmdstat_"+command+":calls=%d,", &n); err == nil {
			return n
		}
	}
	return 0
}

func TestABrokenSubscriptionLosesNoCall(t *testing.T) {
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	holder, waiter := newClient(t, s.Addr), newClient(t, s.Addr)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for range 5 {
		held := holder.must(t, holder.mutex("k"))
		claim := waiter.mutex("k")
		granted := make(chan error, 1)
		go func() {
			g, err := waiter.lock(ctx, claim)
			claim.Grant = g
			granted <- err
		}()
		polltest.Until(t, "the waiter listens", func() bool { return listeners(s) == 1 })
		s.Do("CLIENT", "KILL", "TYPE", "pubsub")
		began := time.Now()
		holder.release(t, held)
		if err := <-granted; err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took > patience/2 { // its place in the queue lasts a minute
			t.Errorf("the waiter was granted %v after the release, want soon", took)
		}
		waiter.release(t, claim)
	}
}

func listeners(s *testserver.Redis) int {
	return strings.Count(s.Do("CLIENT", "LIST", "TYPE", "pubsub").(string), " sub=1 ")
}

// A connection that lets nothing pass is noticed within seconds, and the calls come
// over another.
func TestASilentSubscriptionEnds(t *testing.T) {
	t.Parallel()
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	p := testserver.StartProxy(t, s.Addr)
	node := adapter.NewNode(connect(t, p.Addr))
	sub, err := node.Subscribe(t.Context(), "", "channel")
	if err != nil {
		t.Fatal(err)
	}
	defer sub.Close()
	if m, err := sub.Receive(t.Context()); err != nil || m != (redis.Message{Channel: "channel", Confirmed: true}) {
		t.Fatalf("Receive: got %+v, %v, want the confirmation", m, err)
	}
	s.Do("PUBLISH", "channel", "hello")
	if m, err := sub.Receive(t.Context()); err != nil || m != (redis.Message{Channel: "channel", Payload: "hello"}) {
		t.Fatalf("Receive: got %+v, %v, want hello", m, err)
	}
	if err := sub.Unsubscribe(t.Context(), "channel"); err != nil {
		t.Fatal(err)
	}
	if m, err := sub.Receive(t.Context()); err != nil || m != (redis.Message{Channel: "channel", Ended: true}) {
		t.Fatalf("Receive: got %+v, %v, want the end", m, err)
	}
	p.Blackhole()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if m, err := sub.Receive(ctx); err == nil || ctx.Err() != nil {
		t.Errorf("Receive through a wire that lets nothing pass: got %+v, %v, want an error within seconds", m, err)
	}
}

// A server that is down when its client is made does not matter.
func TestAServerThatIsDownAtFirstIsFoundLater(t *testing.T) {
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	s.Kill()
	// With several connections, one that the restart has broken could be found only by the last request.
	node, hangUp := adapter.Dial(rueidis.ClientOption{InitAddress: []string{s.Addr}, PipelineMultiplex: -1})
	c := newClientOf(t, node, nil)
	var all sync.WaitGroup
	for range 10 {
		all.Go(func() {
			if _, err := c.Acquire(t.Context(), c.mutex("k")); !errors.Is(err, driver.ErrRefused) || !strings.Contains(err.Error(), s.Addr) {
				t.Errorf("Acquire on a server that is down: got %v, want ErrRefused and its address", err)
			}
		})
	}
	all.Wait()
	s.Start()
	c.release(t, c.must(t, c.mutex("k")))
	s.Kill()
	if _, err := c.Acquire(t.Context(), c.mutex("k")); err == nil {
		t.Error("Acquire on a server that has gone: no error")
	}
	s.Start()
	polltest.Until(t, "it is found again", func() bool { _, err := c.Inspect(t.Context(), "k", 1); return err == nil })
	c.release(t, c.must(t, c.mutex("k")))
	hangUp()
	if _, err := c.Acquire(t.Context(), c.mutex("k")); !errors.Is(err, driver.ErrClosed) {
		t.Errorf("Acquire after hangUp: got %v, want ErrClosed", err)
	}
}

// If a caller stops waiting for a connection, it returns at once, and nothing was sent.
func TestADialIsNotWaitedForBeyondTheDeadline(t *testing.T) {
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	p := testserver.StartProxy(t, s.Addr)
	p.Blackhole()
	node, hangUp := adapter.Dial(rueidis.ClientOption{InitAddress: []string{p.Addr}})
	defer hangUp()
	c := newClientOf(t, node, nil)
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := c.Acquire(ctx, c.mutex("k")); !errors.Is(err, driver.ErrRefused) || !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Acquire without a connection: got %v, want ErrRefused and DeadlineExceeded", err)
	}
}

func TestAClusterIsRefused(t *testing.T) {
	t.Parallel()
	s := testserver.StartCluster(t, testserver.ClusterOptions{Steady: true})
	c := newClient(t, s.Addrs()[0])
	if _, err := c.Acquire(t.Context(), c.mutex("k")); !errors.Is(err, driver.ErrUnsupported) || !strings.Contains(err.Error(), "goredis") {
		t.Errorf("Acquire on a cluster: got %v, want ErrUnsupported and what to use instead", err)
	}
}

func TestTheUsersClientStaysOpen(t *testing.T) {
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	c := connect(t, s.Addr)
	b := adapter.New(c)
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	if err := c.Do(t.Context(), c.B().Ping().Build()).Error(); err != nil {
		t.Errorf("Ping after Close of the backend: %v", err)
	}
}

func TestWhatNoReplicaAcknowledgesIsUndone(t *testing.T) {
	master := testserver.StartRedis(t, testserver.RedisOptions{Args: []string{"--repl-diskless-sync-delay", "0"}})
	host, port, _ := strings.Cut(master.Addr, ":")
	replica := testserver.StartRedis(t, testserver.RedisOptions{Args: []string{"--replicaof", host, port, "--repl-diskless-sync-delay", "0"}})
	polltest.Until(t, "the replica follows", func() bool {
		return strings.Contains(replica.Do("INFO", "replication").(string), "master_link_status:up")
	})
	durable := func(timeout time.Duration) *redis.Options {
		return &redis.Options{Durability: redis.Durability{Replicas: 1, Timeout: timeout}}
	}
	c := newClientOf(t, adapter.NewNode(connect(t, master.Addr)), durable(patience))
	held := c.must(t, c.mutex("held"))
	if got := replica.Do("GET", "lock:held"); got != fmt.Sprintf("%s:%d", held.ID, held.Grant.Token) {
		t.Errorf("the lock on the replica after Acquire: got %v, want it", got)
	}
	replica.Stop()
	t.Cleanup(replica.Continue)
	c = newClientOf(t, adapter.NewNode(connect(t, master.Addr)), durable(500*time.Millisecond))
	if _, err := c.Acquire(t.Context(), c.mutex("k")); err == nil || errors.Is(err, driver.ErrHeld) {
		t.Errorf("Acquire while the replica is frozen: got %v, want an error", err)
	}
	replica.Continue()
	polltest.Until(t, "nothing is left", func() bool { return master.Do("EXISTS", "lock:k") == int64(0) })
}
