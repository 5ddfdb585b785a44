package goredis_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	adapter "github.com/pawlock/pawl/redis/goredis"
	"github.com/pawlock/pawl/redis/internal/failure"
	"github.com/pawlock/pawl/redis/internal/redistest"
	"github.com/pawlock/pawl/storeurl"
)

// Batches mix scripts that run with those that get NOSCRIPT, ASK or MOVED, and then lose their connections.
func TestBatchedScriptsOnAClusterRunAtMostOnce(t *testing.T) {
	t.Parallel()
	c := testserver.StartCluster(t, testserver.ClusterOptions{Masters: 2, Steady: true})
	u, err := storeurl.Parse("redis+cluster://"+c.Addrs()[0]+redistest.Unhurried, adapter.Opener())
	if err != nil {
		t.Fatal(err)
	}
	client, err := adapter.DialNode(u)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Closer.Close()
	from, to, tags := c.Master("a"), c.Master("b"), []string{"{a}", "{d}"} // both begin on from
	var outcomes sync.Map
	var calls atomic.Int64
	call := func(mayFail bool) {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		i := calls.Add(1)
		key := fmt.Sprint(tags[i%2], i)
		eval, script, code := client.Node.Eval, "redis.call('INCR', KEYS[1]) return KEYS[1]", ""
		if i%5 == 0 {
			eval, script, code = client.Node.EvalSHA, strings.Repeat("0", 40), "NOSCRIPT"
		}
		v, err := eval(ctx, script, []string{key})
		outcomes.Store(key, err)
		if unanswered := err != nil && failure.Code(err) == ""; unanswered && mayFail {
			return
		}
		if ownReply := code != "" || v == key; !ownReply || failure.Code(err) != code {
			t.Errorf("%s: got %v, %v, want its key, or the error %q", key, v, err, code)
		}
	}
	burst := func(fault func()) {
		var callers sync.WaitGroup
		for range 32 {
			callers.Go(func() {
				for range 8 {
					call(fault != nil)
				}
			})
		}
		if fault != nil {
			call(true)
			fault()
		}
		callers.Wait()
	}
	c.BeginMove(c.Slot("a"), from, to)
	burst(nil)
	c.EndMove(c.Slot("a"), from, to)
	burst(nil)
	burst(func() { from.Do("CLIENT", "KILL", "TYPE", "normal") })
	burst(func() { client.Closer.Close() })

	reader := goredis.NewClusterClient(&goredis.ClusterOptions{Addrs: c.Addrs(), ReadTimeout: patience, DialTimeout: patience})
	defer reader.Close()
	for key, outcome := range outcomes.Range {
		ran, err := reader.IncrBy(t.Context(), key.(string), 0).Result()
		if err != nil {
			t.Fatal(err)
		}
		var least, most int64 = 0, 1
		if err, failed := outcome.(error); !failed {
			least = 1
		} else if errors.Is(failure.Explain("", err), driver.ErrRefused) || errors.Is(err, driver.ErrClosed) {
			most = 0
		}
		if ran < least || ran > most {
			t.Errorf("%s, with the error %v: got %d runs, want %d to %d", key, outcome, ran, least, most)
		}
	}
}
