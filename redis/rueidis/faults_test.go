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
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis"
	adapter "github.com/pawlock/pawl/redis/rueidis"
)

// A subscription whose connection drops all traffic must fail within seconds, so that wake-ups can use
// a new connection.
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

func TestAServerThatIsDownAtFirstIsFoundLater(t *testing.T) {
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	s.Kill()
	// Use one connection. With several, the last request could be the first to use one that the restart
	// has broken.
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
	s.Do("FLUSHALL") // skips the grace
	c.release(t, c.must(t, c.mutex("k")))
	s.Kill()
	if _, err := c.Acquire(t.Context(), c.mutex("k")); err == nil {
		t.Error("Acquire on a server that has gone: no error")
	}
	s.Start()
	polltest.Until(t, "it is found again", func() bool {
		_, err := c.Inspect(t.Context(), "k", driver.Query{Limit: 1, AllowStale: true})
		return err == nil
	})
	c.Close() // it was on the roll, so it has started the full pause
	s.Do("FLUSHALL")
	c = newClientOf(t, node, nil)
	c.release(t, c.must(t, c.mutex("k")))
	hangUp()
	if _, err := c.Acquire(t.Context(), c.mutex("k")); !errors.Is(err, driver.ErrClosed) {
		t.Errorf("Acquire after hangUp: got %v, want ErrClosed", err)
	}
}

// If the deadline passes during the dial, the call returns immediately, and with ErrRefused, because
// nothing was sent.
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

func TestAGrantThatNoReplicaAcknowledgesIsUndone(t *testing.T) {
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
