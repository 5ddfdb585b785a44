package goredis_test

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/polltest"
	"github.com/pawlock/pawl/internal/testserver"
)

// A usage is what a server has done, as it counts itself.
type usage struct {
	requests int     // that clients have sent
	inner    int     // commands that scripts have called
	scripts  int     // of the requests
	took     float64 // the scripts, in µs
}

// onlyRequested are commands that no script of ours calls.
var onlyRequested = []string{"evalsha", "eval", "hello", "ping", "subscribe", "unsubscribe", "client|setinfo"}

// usageOf reads the counters of s, without the requests of the test itself.
func usageOf(t testing.TB, s *testserver.Redis) (u usage) {
	t.Helper()
	for line := range strings.Lines(s.Do("INFO", "commandstats").(string)) {
		name, rest, _ := strings.Cut(strings.TrimPrefix(line, "cmdstat_"), ":")
		var calls int
		var usec float64
		if n, _ := fmt.Sscanf(rest, "calls=%d,usec=%g,", &calls, &usec); n != 2 {
			continue
		}
		switch {
		case name == "evalsha" || name == "eval":
			u.scripts += calls
			u.took += usec
			u.requests += calls
		case slices.Contains(onlyRequested, name):
			u.requests += calls
		case name == "info" || name == "config|resetstat" || name == "client|list" || name == "command":
		default:
			u.inner += calls
		}
	}
	return u
}

// during returns what s does while f runs.
func during(t testing.TB, s *testserver.Redis, f func()) usage {
	t.Helper()
	s.Do("CONFIG", "RESETSTAT")
	f()
	return usageOf(t, s)
}

// listening returns how many connections to s listen to channels.
func listening(t testing.TB, s *testserver.Redis) int {
	t.Helper()
	return strings.Count(s.Do("CLIENT", "LIST", "TYPE", "pubsub").(string), "\n")
}

// queue lets n claims of c wait for key. Each lets go as soon as it holds, and is
// counted by the func that is returned.
func queue(t *testing.T, c *client, key string, n int) (served func() int) {
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	var done atomic.Int64
	for range n {
		all.Go(func() {
			claim := c.mutex(key)
			for ctx.Err() == nil {
				g, err := c.lock(ctx, claim)
				switch {
				case err == nil:
					claim.Grant = g
					c.release(t, claim)
					done.Add(1) // the test may end with the last
					return
				case ctx.Err() == nil && !errors.Is(err, driver.ErrRefused): // it may wait for a connection in vain
					t.Errorf("Acquire: %v", err)
					return
				}
			}
		})
	}
	t.Cleanup(func() {
		cancel()
		all.Wait()
	})
	return func() int { return int(done.Load()) }
}

// listen returns when c hears calls. Until then a waiter asks more often.
func listen(t *testing.T, holder, c *client) {
	holder.must(t, holder.mutex("listen"))
	claim := c.mutex("listen")
	claim.TTL, claim.Queue = time.Hour, true
	polltest.Until(t, "the client listens", func() bool {
		// The claim has not asked yet, so only a confirmed subscription ends its Wait before a poll.
		began := time.Now()
		return c.Wait(t.Context(), claim, &driver.HeldError{Left: -1}) == nil && time.Since(began) < 200*time.Millisecond
	})
	if _, err := c.Acquire(t.Context(), claim); !errors.Is(err, driver.ErrHeld) { // a waiter keeps the subscription open
		t.Fatalf("Acquire: got %v, want ErrHeld", err)
	}
}

// A turnstile lets only a few new claims ask at once. Then each follows an answer that a key is
// held, and leaves out the fast path. In a burst most would try it first, and countRequests
// would take that for a second attempt.
type turnstile struct {
	driver.Backend
	room chan struct{}
	seen sync.Map
}

func (b *turnstile) Acquire(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	if _, again := b.seen.LoadOrStore(c.ID, true); !again {
		b.room <- struct{}{}
		defer func() { <-b.room }()
	}
	return b.Backend.Acquire(ctx, c)
}

// countRequests begins to count before n waiters come through c. The function that it returns
// waits until they have asked again, because a call can be lost. Each may ask when it comes,
// and then once in 5 s. A slow machine only makes that less often.
func countRequests(t *testing.T, s *testserver.Redis, c *client, n int) (check func()) {
	c.Backend = &turnstile{Backend: c.Backend, room: make(chan struct{}, 4)}
	began, before := time.Now(), usageOf(t, s).scripts
	return func() {
		var each float64
		polltest.Until(t, "they ask again", func() bool {
			time.Sleep(100 * time.Millisecond)
			each = float64(usageOf(t, s).scripts-before) / float64(n)
			return each >= 2
		})
		if took := time.Since(began); each > 1.1+took.Seconds()/5 {
			t.Errorf("each of %d waiters has asked %.2f times in %v, want once, and then once in 5 s", n, each, took)
		}
	}
}

// awaitInLine waits until n claims stand in the line of key. To ask the backend, which
// looks at each, would be a load of its own.
func awaitInLine(t *testing.T, s *testserver.Redis, key string, n int) {
	t.Helper()
	polltest.Until(t, fmt.Sprintf("%d claims wait for %s", n, key), func() bool {
		time.Sleep(20 * time.Millisecond)
		return s.Do("ZCARD", "pawl.line:{lock:"+key+"}") == int64(n)
	})
}

func TestAThousandWhoWaitAskSeldomAndOneIsWoken(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("make test-all runs it: it takes long")
	}
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	holder := newClient(t, s.Addr)
	other := newClient(t, s.Addr, func(o *goredis.Options) { o.PoolTimeout = patience })
	held := holder.mutex("k")
	held.TTL = 10 * time.Minute
	held = holder.must(t, held)
	const waiters = 1000
	listen(t, holder, other)
	seldom := countRequests(t, s, other, waiters)
	served := queue(t, other, "k", waiters)
	awaitInLine(t, s, "k", waiters)
	seldom()
	if got := listening(t, s); got != 1 {
		t.Errorf("%d connections listen, want 1", got)
	}

	// Each hand-over is a release and an acquire. If it is slow, the next waiter asks once
	// more. Besides, each waiter asks once in 5 s, and its 5 s may be over just now. A herd
	// would take hundreds of requests.
	began := time.Now()
	u := during(t, s, func() {
		holder.release(t, held)
		for n := 100; n <= waiters; n += 100 { // on a busy machine all of them take more than a minute
			polltest.Until(t, "a hundred more are served", func() bool { return served() >= n })
		}
	})
	got, most := float64(u.requests)/waiters, 4+time.Since(began).Seconds()/5
	t.Logf("a hand-over: %.2f requests, %.1f commands of scripts", got, float64(u.inner)/waiters)
	if got > most {
		t.Errorf("a hand-over among %d takes %.2f requests, want %.2f at most", waiters, got, most)
	}
}

// Those who wait are no burden to those who call.
func TestACallCostsTheSameWithTenAndTenThousandWaiting(t *testing.T) {
	testserver.Needs(t, testserver.NoRaceDetector)
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	c := newClient(t, s.Addr)
	type cost struct {
		inner int
		took  float64
	}
	c.release(t, c.must(t, c.mutex("warm")))
	measure := func(waiters int) map[string]cost {
		key := fmt.Sprint("k", waiters)
		claim := func(queue bool) driver.Claim {
			m := c.mutex(key)
			m.TTL, m.Queue = time.Hour, queue
			return m
		}
		held := c.must(t, claim(false))
		line := make([]driver.Claim, waiters)
		var all sync.WaitGroup
		for part := range 10 {
			all.Go(func() {
				for i := part; i < waiters; i += 10 {
					line[i] = claim(true)
					c.Acquire(t.Context(), line[i])
				}
			})
		}
		all.Wait()
		awaitInLine(t, s, key, waiters)
		costs := make(map[string]cost)
		call := func(name string, f func() error) {
			var err error
			u := during(t, s, func() { err = f() })
			if err != nil && !errors.Is(err, driver.ErrHeld) {
				t.Errorf("%s with %d waiting: %v", name, waiters, err)
			}
			old, ok := costs[name]
			if !ok {
				old.took = math.Inf(1)
			}
			costs[name] = cost{max(old.inner, u.inner), min(old.took, u.took)}
		}
		acquire := func(m *driver.Claim) func() error {
			return func() (err error) { m.Grant, err = c.Acquire(t.Context(), *m); return err }
		}
		if _, err := c.Renew(t.Context(), held); err != nil {
			t.Fatal(err)
		}
		for range 10 {
			// A client with a deadline has to know the server's clock.
			fresh := newClient(t, s.Addr)
			call("first acquire of a client, refused", func() error {
				ctx, cancel := context.WithTimeout(t.Context(), patience)
				defer cancel()
				_, err := fresh.Acquire(ctx, claim(false))
				return err
			})
			newcomer := claim(false)
			call("acquire, refused", acquire(&newcomer))
			last := claim(true)
			call("acquire, joining the line", acquire(&last))
			call("acquire, waiting on", acquire(&last))
			call("release of the last in the queue", func() error { return c.Release(t.Context(), last) })
			call("renew", func() error { _, err := c.Renew(t.Context(), held); return err })
			call("inspect", func() error { _, err := c.Inspect(t.Context(), key, 1); return err })
		}
		// The head of the line is found by asking: calls came in any order.
		state, err := c.Inspect(t.Context(), key, 9)
		if err != nil || len(state.Holders) < 9 {
			t.Fatalf("Inspect: got %d holders, %v", len(state.Holders), err)
		}
		for _, next := range state.Holders[1:9] {
			next := driver.Claim{Key: key, ID: next.ID, Weight: 1, Capacity: 1, TTL: time.Hour, Queue: true}
			call("release, calling the next", func() error { return c.Release(t.Context(), held) })
			// The waiter has a second to answer. Give it an hour, because the counting takes time.
			claims := "pawl.claims:{lock:" + key + "}"
			record := strings.Split(s.Do("HGET", claims, next.ID).(string), " ")
			record[3] = fmt.Sprint(time.Now().Add(time.Hour).UnixMilli())
			s.Do("HSET", claims, next.ID, strings.Join(record, " "))
			call("acquire by the one who is called", acquire(&next))
			held = next
		}
		return costs
	}
	few, many := measure(10), measure(10_000)
	// Each waiter asks from time to time, to keep its place. So more waiters send more requests.
	if got := few["acquire, waiting on"].inner; got > 16 {
		t.Errorf("who waits on and changes nothing takes %d commands, want 16 at most", got)
	}
	for name, f := range few {
		m := many[name]
		t.Logf("%-34s %3d commands, %4.0fµs with 10 waiting; %4d, %4.0fµs with 10000", name, f.inner, f.took, m.inner, m.took)
		switch {
		case name == "inspect": // looks at no more than the first thousand
			if m.inner > 1020 {
				t.Errorf("%s: %d commands with 10000 waiting, want that it looks at 1000", name, m.inner)
			}
		case m.inner > f.inner+2: // two keys live longer if a millisecond has passed
			t.Errorf("%s: %d commands with 10000 waiting, %d with 10", name, m.inner, f.inner)
		case m.took > 5*f.took+100:
			t.Errorf("%s: at least %.0fµs with 10000 waiting, %.0fµs with 10", name, m.took, f.took)
		}
	}
}

// The keys may be as many as they like.
func TestTenThousandKeysAreWaitedForOverOneConnection(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("make test-all runs it: it takes long")
	}
	testserver.Needs(t, testserver.NoRaceDetector)
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	// Ten thousand goroutines take turns with a few connections, and with the processor.
	busy := func(o *goredis.Options) { o.PoolTimeout, o.ReadTimeout = 5*patience, 5*patience }
	holder, c := newClient(t, s.Addr, busy), newClient(t, s.Addr, busy)
	const keys = 10_000
	held := make([]driver.Claim, keys)
	each := func(f func(i int)) { // in batches
		var all sync.WaitGroup
		for part := range 100 {
			all.Go(func() {
				for i := part; i < keys; i += 100 {
					f(i)
				}
			})
		}
		all.Wait()
	}
	each(func(i int) {
		held[i] = holder.mutex(fmt.Sprint("k", i))
		held[i].TTL = 10 * time.Minute
		held[i] = holder.must(t, held[i])
	})
	listen(t, holder, c)
	seldom := countRequests(t, s, c, keys)
	ctx, cancel := context.WithCancel(t.Context())
	var all sync.WaitGroup
	var waited, served atomic.Int64
	for i := range keys {
		all.Go(func() {
			claim := c.mutex(held[i].Key)
			claim.TTL, claim.Queue = 10*time.Minute, true
			for first := true; ctx.Err() == nil; {
				_, err := c.Acquire(ctx, claim)
				h, held := err.(*driver.HeldError)
				switch {
				case err == nil:
					served.Add(1)
					return
				case !held && ctx.Err() == nil && !errors.Is(err, driver.ErrRefused): // it may wait for a connection in vain
					t.Errorf("Acquire: %v", err)
					return
				case held:
					if first {
						waited.Add(1)
						first = false
					}
					c.Wait(ctx, claim, h)
				}
			}
		})
	}
	most := 0
	for n := int64(keys / 5); n <= keys; n += keys / 5 { // they come four at a time, which may take more than a minute
		polltest.Until(t, "a fifth more wait", func() bool {
			time.Sleep(100 * time.Millisecond)
			most = max(most, listening(t, s))
			return waited.Load() >= n
		})
	}
	seldom()
	each(func(i int) { holder.release(t, held[i]) })
	polltest.Until(t, "all are served", func() bool { return served.Load() == keys })
	most = max(most, listening(t, s))
	if channels := s.Do("PUBSUB", "CHANNELS", "pawl:*").([]any); most != 1 || len(channels) != 1 {
		t.Errorf("%d keys are waited for over up to %d connections and on %d channels, want one of each", keys, most, len(channels))
	}
	cancel()
	all.Wait()
}
