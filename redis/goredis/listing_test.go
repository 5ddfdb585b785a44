package goredis_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// The server has many unrelated keys, a million with PAWL_SOAK=1. List must scan them in steps that
// are small enough not to delay other clients, and few enough for a distant server.
func TestListDoesNotStopTheServer(t *testing.T) {
	if testing.Short() {
		t.Skip("fills a server")
	}
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	keys := 200_000
	if os.Getenv("PAWL_SOAK") == "1" {
		keys *= 5
	}
	s.Do("DEBUG", "POPULATE", keys, "lack", 1)
	c := newClient(t, s.Addr)
	const locks = 20
	for i := range locks {
		c.must(t, c.mutex(fmt.Sprint("job-", i)))
	}
	s.Do("CONFIG", "RESETSTAT")
	found := 0
	for _, err := range c.List(t.Context(), "job-") {
		if err != nil {
			t.Fatal(err)
		}
		found++
	}
	if found != locks {
		t.Errorf("List: got %d holders, want %d", found, locks)
	}
	stats := s.Do("INFO", "commandstats").(string)
	var calls int
	_, scan, _ := strings.Cut(stats, "cmdstat_scan:")
	if _, err := fmt.Sscanf(scan, "calls=%d,", &calls); err != nil || strings.Contains(stats, "cmdstat_keys:") {
		t.Fatalf("commands: got %s, want SCAN and not KEYS", stats)
	}
	if calls < keys/10_000 || calls > keys/4000 {
		t.Errorf("%d keys in %d steps, want 4,000 to 10,000 keys in one", keys, calls)
	}
}

// A stalledListing is a go-redis hook that blocks the reads of the locks whose keys begin with "listed".
type stalledListing struct {
	reads  atomic.Int32
	resume <-chan struct{}
}

func (*stalledListing) DialHook(next goredis.DialHook) goredis.DialHook { return next }

func (s *stalledListing) ProcessHook(next goredis.ProcessHook) goredis.ProcessHook {
	return func(ctx context.Context, cmd goredis.Cmder) error {
		s.stall(cmd)
		return next(ctx, cmd)
	}
}

func (s *stalledListing) ProcessPipelineHook(next goredis.ProcessPipelineHook) goredis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []goredis.Cmder) error {
		s.stall(cmds...)
		return next(ctx, cmds)
	}
}

func (s *stalledListing) stall(cmds ...goredis.Cmder) {
	var reads int32
	for _, cmd := range cmds {
		if cmd.Name() == "evalsha" && strings.HasPrefix(fmt.Sprint(cmd.Args()[3:]), "[lock:listed") {
			reads++
		}
	}
	if reads > 0 {
		s.reads.Add(reads)
		<-s.resume
	}
}

func TestListReadsManyKeysAtOnceAndDelaysNoRenewal(t *testing.T) {
	const locks, atOnce = 200, 128
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	s.Do("DEBUG", "POPULATE", locks, "lock:listed", 1)
	c := newClient(t, s.Addr, func(o *goredis.Options) { o.ReadTimeout, o.PoolTimeout = patience, patience })
	stalled, resume := context.WithCancel(t.Context())
	defer resume()
	hook := &stalledListing{resume: stalled.Done()}
	c.rdb.AddHook(hook)
	held := c.must(t, c.mutex("renewed"))

	listed := make(chan int, 1)
	go func() {
		n := 0
		for _, err := range c.List(t.Context(), "listed") {
			if err == nil {
				n++
			}
		}
		listed <- n
	}()
	polltest.Until(t, "the limit of reads is in flight", func() bool { return hook.reads.Load() >= atOnce })
	if _, err := c.Renew(t.Context(), held); err != nil || hook.reads.Load() != atOnce {
		t.Errorf("Renew: got %v with %d reads in flight, want success with %d", err, hook.reads.Load(), atOnce)
	}
	resume()
	if got := <-listed; got != locks {
		t.Errorf("got %d holders, want %d", got, locks)
	}
}

func TestListNeedsOnlyOneConnection(t *testing.T) {
	const locks = 300
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	s.Do("DEBUG", "POPULATE", locks, "lock:listed", 1)
	c := newClient(t, s.Addr, func(o *goredis.Options) { o.ReadTimeout, o.PoolTimeout = patience, patience })
	if err := c.rdb.Ping(t.Context()).Err(); err != nil {
		t.Fatal(err)
	}
	s.Do("CONFIG", "SET", "maxclients", 1) // open connections stay

	listed := map[string]bool{}
	for h, err := range c.List(t.Context(), "listed") {
		if err != nil || listed[h.Key] {
			t.Fatalf("got %q and %v, want each key once", h.Key, err)
		}
		listed[h.Key] = true
	}
	if len(listed) != locks {
		t.Errorf("got %d holders, want %d", len(listed), locks)
	}
}

func TestAHugeForeignValueIsCutInTheStoreAndCanBeForced(t *testing.T) {
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	c := newClient(t, s.Addr)
	s.Do("SETRANGE", "lock:k", 1<<20, "x")
	state, err := c.Inspect(t.Context(), "k", driver.Query{Limit: 1})
	if err != nil || len(state.Holders) != 1 {
		t.Fatalf("got %d holders and %v, want one", len(state.Holders), err)
	}
	id := state.Holders[0].ID
	if len(id) > 1100 || !strings.Contains(id, "... (1048577 bytes, SHA-1 ") {
		t.Fatalf("got an ID of %d bytes that ends with %q, want it cut", len(id), id[len(id)-70:])
	}
	_, err = c.Acquire(t.Context(), c.mutex("k"))
	if held, ok := errors.AsType[*driver.HeldError](err); !ok || held.Holder.ID != id {
		t.Errorf("Acquire: got %.100v, want the same holder", err)
	}

	force := func() error { return c.Revoke(t.Context(), "k", id, driver.Notice{Force: true}) }
	s.Do("SETRANGE", "lock:k", 1<<19, "y")
	if err := force(); !errors.Is(err, driver.ErrLost) {
		t.Errorf("forcing a holder that differs only in the part that was cut: got %v, want ErrLost", err)
	}
	s.Do("SETRANGE", "lock:k", 1<<19, "\x00")
	if err := force(); err != nil || s.Do("EXISTS", "lock:k") != int64(0) {
		t.Errorf("forcing the same holder: got %v, want the key deleted", err)
	}
}
