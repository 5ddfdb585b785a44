package goredis_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	adapter "github.com/pawlock/pawl/redis/goredis"
)

// commandsDuring returns how many commands the scripts on s call while f runs.
func commandsDuring(s *testserver.Redis, f func()) (n int) {
	others := []string{"evalsha", "eval", "hello", "ping", "client|setinfo", "info", "config|resetstat", "command"}
	s.Do("CONFIG", "RESETSTAT")
	f()
	for line := range strings.Lines(s.Do("INFO", "commandstats").(string)) {
		name, rest, _ := strings.Cut(strings.TrimPrefix(line, "cmdstat_"), ":")
		var calls int
		if _, err := fmt.Sscanf(rest, "calls=%d,", &calls); err == nil && !slices.Contains(others, name) {
			n += calls
		}
	}
	return n
}

// awaitInLine waits until n claims are in the queue of key. It uses ZCARD, because Inspect reads the
// waiters one by one, which would add load.
func awaitInLine(t *testing.T, s *testserver.Redis, key string, n int) {
	t.Helper()
	polltest.Until(t, fmt.Sprintf("%d claims wait for %s", n, key), func() bool {
		time.Sleep(20 * time.Millisecond)
		return s.Do("ZCARD", "pawl.line:{lock:"+key+"}") == int64(n)
	})
}

func TestACallCostsTheSameWithTenAndTenThousandWaiting(t *testing.T) {
	t.Parallel()
	testserver.Needs(t, testserver.NoRaceDetector)
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	c := newClient(t, s.Addr, func(o *goredis.Options) { o.ReadTimeout = patience }).withoutRoll(t)
	c.release(t, c.must(t, c.mutex("warm")))
	measure := func(waiters int) map[string]int {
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
		costs := make(map[string]int)
		call := func(name string, f func() error) {
			var err error
			n := commandsDuring(s, func() { err = f() })
			if err != nil && !errors.Is(err, driver.ErrHeld) {
				t.Errorf("%s with %d waiting: %v", name, waiters, err)
			}
			costs[name] = max(costs[name], n)
		}
		acquire := func(m *driver.Claim) func() error {
			return func() (err error) { m.Grant, err = c.Acquire(t.Context(), *m); return err }
		}
		if _, err := c.Renew(t.Context(), held); err != nil {
			t.Fatal(err)
		}
		for range 3 {
			// A new client has to learn the server's clock before it can send a deadline.
			fresh := newClient(t, s.Addr).withoutRoll(t)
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
			call("inspect", func() error {
				_, err := c.Inspect(t.Context(), key, driver.Query{Limit: 1, AllowStale: true})
				return err
			})
		}
		// The waiters joined concurrently, so only Inspect can tell their order.
		state, err := c.Inspect(t.Context(), key, driver.Query{Limit: 9, AllowStale: true})
		if err != nil || len(state.Holders) < 9 {
			t.Fatalf("Inspect: got %d holders, %v", len(state.Holders), err)
		}
		for _, next := range state.Holders[1:9] {
			next := driver.Claim{Key: key, ID: next.ID, Weight: 1, Capacity: 1, TTL: time.Hour, Queue: true}
			call("release, calling the next", func() error { return c.Release(t.Context(), held) })
			// A woken waiter has a second to respond. Give it an hour, because counting the commands
			// takes time.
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
	// Each waiter repeats its request periodically to keep its place, so that request must be cheap.
	if got := few["acquire, waiting on"]; got > 16 {
		t.Errorf("who waits on and changes nothing takes %d commands, want 16 at most", got)
	}
	for name, f := range few {
		m := many[name]
		switch {
		case name == "inspect": // it reads at most the first 1000 waiters
			if m > 1020 {
				t.Errorf("%s: %d commands with 10000 waiting, want that it looks at 1000", name, m)
			}
		case m > f+2: // if a millisecond has passed, the script also extends the TTL of two keys
			t.Errorf("%s: %d commands with 10000 waiting, %d with 10", name, m, f)
		}
	}
}

func TestTenThousandKeysAreWaitedForOverOneConnection(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("make test-all runs it: it takes long")
	}
	testserver.Needs(t, testserver.NoRaceDetector)
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	rdb := newClient(t, s.Addr, func(o *goredis.Options) { o.PoolTimeout, o.ReadTimeout = patience, patience }).rdb
	node := &counting{Node: adapter.NewNode(rdb)}
	c, prefix := clientOn(t, node), testserver.Unique()
	const keys = 10_000
	held, waiting := make([]driver.Claim, keys), make([]driver.Claim, keys)
	var waits sync.WaitGroup
	each := func(f func(i int)) { // calls f for each key, from 100 goroutines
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
		held[i], waiting[i] = c.mutex(fmt.Sprint(prefix, i)), c.mutex(fmt.Sprint(prefix, i))
		held[i].TTL, waiting[i].TTL, waiting[i].Queue = time.Hour, time.Hour, true
		held[i] = c.must(t, held[i])
		_, err := c.Acquire(t.Context(), waiting[i])
		if h, ok := errors.AsType[*driver.HeldError](err); ok {
			waits.Go(func() { c.Wait(t.Context(), waiting[i], h) })
		} else {
			t.Errorf("Acquire of a held key: got %v, want ErrHeld", err)
		}
	})
	each(func(i int) { c.release(t, held[i]) })
	waits.Wait()
	each(func(i int) { c.release(t, c.must(t, waiting[i])) })
	node.mu.Lock()
	defer node.mu.Unlock()
	if node.mostOpen != 1 || len(node.channels) != 1 {
		t.Errorf("%d keys are waited for over up to %d connections and on %d channels, want one of each", keys, node.mostOpen, len(node.channels))
	}
}
