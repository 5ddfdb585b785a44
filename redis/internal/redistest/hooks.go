package redistest

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis"
)

// PrefixHook checks that all requests pass a hook that batches would skip. hooked returns a node whose
// hook prefixes the keys of single scripts with "app:".
func PrefixHook(t *testing.T, hooked func(t *testing.T, addr string) redis.Node) {
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	ids := driver.NewIdentity("host:1")
	for _, noQuarantine := range []bool{false, true} {
		node := hooked(t, s.Addr)
		b, err := redis.New(node, &redis.Options{NoQuarantine: noQuarantine})
		if err != nil {
			t.Fatal(err)
		}
		mutex := func(key string) driver.Claim {
			return driver.Claim{Key: key, ID: ids.Next(), Weight: 1, Capacity: 1, TTL: time.Minute}
		}

		// Blocked requests take the places of those that are sent alone, so all others would be batched.
		var blocked sync.WaitGroup
		started, resume := make(chan struct{}), make(chan struct{})
		for range 4 {
			ctx := context.WithValue(patient(t), blockKey{}, sync.OnceFunc(func() { started <- struct{}{}; <-resume }))
			blocked.Go(func() { _, _ = node.Eval(ctx, "return 1", nil) })
			<-started
		}
		for i := range 3 {
			c := mutex(fmt.Sprint(noQuarantine, i))
			g, err := b.Acquire(patient(t), c)
			for errors.As(err, new(*redis.QuarantineError)) { // the server is new
				time.Sleep(100 * time.Millisecond)
				g, err = b.Acquire(patient(t), c)
			}
			if err != nil || !g.NoHandover {
				t.Errorf("got %+v, %v, want a grant with NoHandover", g, err)
			}
			if s.Do("EXISTS", "app:lock:"+c.Key) != int64(1) {
				t.Errorf("got the keys %q, want app:lock:%s", s.Do("KEYS", "*"), c.Key)
			}
		}
		b.Close() // signs off
		close(resume)
		blocked.Wait()
	}
	for _, key := range s.Do("KEYS", "*").([]any) {
		if name := fmt.Sprint(key); !strings.HasPrefix(name, "app:") && !strings.HasPrefix(name, "pawl.stamp:") {
			t.Errorf("the key %q has skipped the hook", name)
		}
	}
}

type blockKey struct{}

// BlockIfAsked must be called by the hook of [PrefixHook] for each single command.
func BlockIfAsked(ctx context.Context) {
	if block, ok := ctx.Value(blockKey{}).(func()); ok {
		block()
	}
}
