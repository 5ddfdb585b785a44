package redis_test

import (
	"context"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/redis"
)

// Each trouble lasts for four TTLs.
func TestAWaiterRetriesThroughTransientErrors(t *testing.T) {
	for _, test := range []struct {
		name    string
		trouble error
		wait    time.Duration // 0 for no deadline
		granted bool
	}{
		{"quarantine without a deadline", &redis.QuarantineError{Left: time.Minute}, 0, true},
		{"quarantine beyond the deadline", &redis.QuarantineError{Left: time.Minute}, time.Minute, false},
		{"quarantine without an end", &redis.QuarantineError{}, 0, false},
		{"loading without a deadline", serverError("LOADING the dataset"), 0, true},
		{"busy without a deadline", serverError("BUSY with a script"), 0, false},
		{"busy with a deadline", serverError("BUSY with a script"), time.Hour, true},
		{"master down with a deadline", serverError("MASTERDOWN link is down"), time.Hour, true},
		{"cluster down with a deadline", serverError("CLUSTERDOWN it is down"), time.Hour, true},
		{"rehashing with a deadline", serverError("TRYAGAIN rehashing"), time.Hour, true},
		{"disk error with a deadline", serverError("MISCONF no disk"), time.Hour, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				over := time.Now().Add(2 * time.Minute)
				client, err := pawl.New(newBackend(t, &fakeNode{evalSHA: func(_ context.Context, sha string, _ []string, _ []any) (any, error) {
					switch now := time.Now(); {
					case sha == redis.ScriptSums()["rights.lua"]:
						return []any{now.UnixMicro()}, nil
					case now.Before(over) && sha == redis.ScriptSums()["acquire.lua"]:
						return nil, test.trouble
					default:
						return []any{int64(1), now.UnixMicro(), int64(7), int64(1)}, nil
					}
				}}), &pawl.Options{TTL: 30 * time.Second, Wait: test.wait})
				if err != nil {
					t.Fatal(err)
				}
				defer client.Close()
				if _, err := client.Mutex("k").Acquire(t.Context()); (err == nil) != test.granted {
					t.Errorf("got %v, want a lock: %v", err, test.granted)
				}
			})
		})
	}
}
