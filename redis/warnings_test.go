package redis_test

import (
	"context"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/logtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/redis"
)

func TestRenamedKeysGetOnlyOneWarning(t *testing.T) {
	log := logtest.Capture(t)
	synctest.Test(t, func(t *testing.T) {
		checks := 0
		b, err := redis.New(&fakeNode{evalSHA: func(_ context.Context, sha string, keys []string, _ []any) (any, error) {
			if sha == redis.ScriptSums()["rights.lua"] {
				checks++
				return []any{time.Now().UnixMicro(), []any{"app:" + keys[0]}}, nil
			}
			return []any{int64(1), time.Now().UnixMicro(), int64(7), int64(1)}, nil
		}}, &redis.Options{NoQuarantine: true})
		if err != nil {
			t.Fatal(err)
		}
		defer b.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		for range 3 {
			if _, err := b.Acquire(ctx, mutex()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
		}
		if got := log.Warnings(); len(got) != 1 || checks != 3 {
			t.Errorf("got %q after %d checks, want one warning after 3", got, checks)
		}
	})
}
