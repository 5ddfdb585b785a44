package redistest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis"
)

// A User is a Redis client as an application would create it.
type User struct {
	Node redis.Node
	Send func(ctx context.Context, command, key string, args ...string) error // sends an application command, bypassing pawl
}

// A Connect creates a client for the server at addr. The client is closed when the test ends.
type Connect func(t *testing.T, addr string) User

func (u User) backend(t *testing.T, o *redis.Options) driver.Backend {
	t.Helper()
	b, err := redis.New(u.Node, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	return b
}

// take acquires c, and returns it with its grant.
func take(t *testing.T, b driver.Backend, c driver.Claim) driver.Claim {
	t.Helper()
	var err error
	if c.Grant, err = b.Acquire(patient(t), c); err != nil {
		t.Fatalf("Acquire of %q: %v", c.Key, err)
	}
	return c
}

func release(t *testing.T, b driver.Backend, c driver.Claim) {
	t.Helper()
	if err := b.Release(patient(t), c); err != nil {
		t.Errorf("Release of %q: %v", c.Key, err)
	}
}

// Deadlines checks that calls return at their deadline while a proxy drops all traffic. The
// client's own timeouts must be an hour or more.
func Deadlines(t *testing.T, connect Connect) {
	const timeout = 4 * time.Second // longer than a pause of the test process, because a timeout during the dial would correctly return ErrRefused
	p := testserver.StartProxy(t, start(t, "", "").Addr)
	b := connect(t, p.Addr).backend(t, nil)
	held := take(t, b, mutex("held"))
	p.Blackhole()
	for _, crowd := range []int{1, 8} { // a single request, and enough to be batched or to share a connection
		for name, call := range map[string]func(context.Context) error{
			"Acquire": func(ctx context.Context) error { _, err := b.Acquire(ctx, mutex("k")); return err },
			"Renew":   func(ctx context.Context) error { _, err := b.Renew(ctx, held); return err },
			"Release": func(ctx context.Context) error { return b.Release(ctx, held) },
			"Inspect": func(ctx context.Context) error {
				_, err := b.Inspect(ctx, "k", driver.Query{Limit: 1, AllowStale: true})
				return err
			},
		} {
			var all sync.WaitGroup
			for range crowd {
				all.Go(func() {
					ctx, cancel := context.WithTimeout(t.Context(), timeout)
					defer cancel()
					hang := time.AfterFunc(time.Minute, p.Heal)
					err := call(ctx)
					unsent := name == "Acquire" && errors.Is(err, driver.ErrRefused) // the deadline may pass before the request is sent
					if !hang.Stop() || err == nil || errors.Is(err, driver.ErrHeld) || errors.Is(err, driver.ErrRefused) && !unsent {
						t.Errorf("%s through a wire that lets nothing pass: got %v, want an unknown outcome at the deadline", name, err)
					}
				})
			}
			all.Wait()
		}
	}
	p.Heal()
	polltest.UntilNil(t, "the client works again", func() error {
		_, err := b.Inspect(patient(t), "k", driver.Query{Limit: 1, AllowStale: true})
		return err
	})
}

// SentOnce checks that a request whose response was lost is not sent again. The client must have one
// connection, and send no pings.
func SentOnce(t *testing.T, connect Connect) {
	s := start(t, "", "")
	p := testserver.StartProxy(t, s.Addr)
	b := connect(t, p.Addr).backend(t, nil)
	for range 2 { // warm up the server's script cache
		release(t, b, take(t, b, mutex("before")))
	}
	before := Evaluations(s)
	p.Drop(testserver.Replies)
	outcome := make(chan error, 1)
	go func() { _, err := b.Acquire(t.Context(), mutex("k")); outcome <- err }()
	polltest.Until(t, "the answer is lost", func() bool { return Evaluations(s) > before && p.Lost(testserver.Replies) > 0 })
	p.Cut()
	p.Heal()
	if err := <-outcome; err == nil || errors.Is(err, driver.ErrRefused) {
		t.Errorf("Acquire whose answer was lost: got %v, want an unknown outcome", err)
	}
	if got := Evaluations(s) - before; got != 1 {
		t.Errorf("the server got the request %d times, want once", got)
	}
	polltest.Until(t, "the client works again, and finds the grant", func() bool {
		st, err := b.Inspect(patient(t), "k", driver.Query{Limit: 1, AllowStale: true})
		return err == nil && len(st.Holders) == 1
	})
}

// Evaluations counts the scripts that s has run.
func Evaluations(s *testserver.Redis) (n int) {
	for line := range strings.Lines(s.Do("INFO", "commandstats").(string)) {
		for _, name := range []string{"eval", "evalsha"} {
			var calls int
			if _, err := fmt.Sscanf(line, "cmdstat_"+name+":calls=%d,", &calls); err == nil {
				n += calls
			}
		}
	}
	return n
}

// BrokenSubscription checks that a waiter subscribes again, and gets the key, after its Pub/Sub
// connection was closed or has gone silent.
func BrokenSubscription(t *testing.T, connect Connect) {
	s := start(t, "", "")
	p := testserver.StartProxy(t, s.Addr)
	holder, user := connect(t, s.Addr).backend(t, nil), connect(t, p.Addr)
	waiter, err := pawl.New(user.backend(t, nil), &pawl.Options{TTL: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer waiter.Close()
	newest := func() (id int) { // returns the highest client ID among the Pub/Sub connections
		for line := range strings.Lines(s.Do("CLIENT", "LIST", "TYPE", "pubsub").(string)) {
			var n int
			if _, err := fmt.Sscanf(line, "id=%d ", &n); err == nil {
				id = max(id, n)
			}
		}
		return id
	}
	survive := func(t *testing.T, breakIt func()) {
		held := mutex("k")
		held.TTL = time.Hour
		held = take(t, holder, held)
		granted := make(chan error, 1)
		go func() {
			granted <- waiter.Mutex("k").Do(t.Context(), func(context.Context, *pawl.Lease) error { return nil })
		}()
		var first int
		polltest.Until(t, "the waiter listens", func() bool { first = newest(); return first > 0 })
		breakIt()
		polltest.Until(t, "the waiter listens again", func() bool { return newest() > first })
		release(t, holder, held)
		if err := <-granted; err != nil {
			t.Fatal(err)
		}
	}
	t.Run("killed", func(t *testing.T) { survive(t, func() { s.Do("CLIENT", "KILL", "TYPE", "pubsub") }) })
	t.Run("silent", func(t *testing.T) {
		if testing.Short() {
			t.Skip("silence takes seconds to notice")
		}
		survive(t, p.Silence)
	})
}

// PoolSize is the size that a client's connection pool must have for [DeadPool].
const PoolSize = 48

// DeadPool simulates a load balancer that silently drops all of a client's connections, while new
// ones work. It checks that the client does not lose one renewal per dead connection.
func DeadPool(t *testing.T, connect Connect) {
	for name, o := range map[string]*redis.Options{"plain": nil, "durable": {Durability: redis.Durability{Replicas: 1, Timeout: time.Minute}}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := start(t, "", "--repl-diskless-sync no")
			if o != nil {
				start(t, "", "--replicaof "+strings.Replace(s.Addr, ":", " ", 1))
			}
			p := testserver.StartProxy(t, s.Addr)
			user := connect(t, p.Addr)
			defer p.Cut() // rueidis takes a second to close each dead connection
			b := user.backend(t, o)
			held := mutex("k")
			held.TTL = time.Hour
			held = take(t, b, held)
			FillPool(t, s, user)
			p.Silence()
			RenewsSoon(t, b, held)
		})
	}
}

// FillPool leaves [PoolSize] idle connections in the pools of user. It also opens the connections that
// the user's commands share.
func FillPool(t *testing.T, s *testserver.Redis, user User) {
	t.Helper()
	var all sync.WaitGroup
	for range PoolSize {
		all.Go(func() {
			if err := user.Send(patient(t), "BLPOP", "list", "0"); err != nil {
				t.Errorf("BLPOP: %v", err)
			}
		})
	}
	polltest.Until(t, "each command has its connection", func() bool {
		return strings.Contains(s.Do("INFO", "clients").(string), fmt.Sprintf("blocked_clients:%d\r", PoolSize))
	})
	push := []any{"LPUSH", "list"}
	for i := range PoolSize {
		push = append(push, i)
	}
	s.Do(push...)
	all.Wait()
	for range 4 * PoolSize {
		if err := user.Send(patient(t), "EXISTS", "list"); err != nil {
			t.Fatal(err)
		}
	}
}

// RenewsSoon checks that twenty renewals of held succeed before twelve have failed. Pausing the
// test process for a few seconds can fail only two of them.
func RenewsSoon(t *testing.T, b driver.Backend, held driver.Claim) {
	t.Helper()
	for renewed, failed := 0, 0; renewed < 20; {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		_, err := b.Renew(ctx, held)
		cancel()
		if err == nil {
			renewed++
		} else if failed++; failed == 12 {
			t.Fatalf("got %d failed renewals and %d good ones, the last with %v; want that dead connections are dropped together", failed, renewed, err)
		}
	}
}

// Closed checks that closing a backend leaves the user's Redis client open. It then checks that
// after closeClient every call reports the closed client, without retrying. want is the library's
// error for a closed client.
func Closed(t *testing.T, user User, closeClient func(), want error) {
	if err := user.backend(t, nil).Close(); err != nil {
		t.Fatal(err)
	}
	if err := user.Send(patient(t), "EXISTS", "k"); err != nil {
		t.Errorf("the user's command after Close of a backend: %v", err)
	}
	storetest.Closed(t, user.backend(t, nil), closeClient, want)
}
