package bench_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	adapter "github.com/pawlock/pawl/redis/goredis"
)

// jobInterval is that of each job, here and in throughput.mjs.
const jobInterval = time.Hour

func newPawlOnce(t testing.TB, addrs []string) *peer {
	b := adapter.New(clients(t, addrs, false)[0])
	client, err := pawl.New(b, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		client.Close()
		b.Close()
	})
	return jobPeer("pawl", func(ctx context.Context, key string) (bool, error) {
		return client.Once(key, jobInterval).Do(ctx, func(context.Context, *pawl.Lease) error { return nil })
	})
}

func newSetNX(t testing.TB, addrs []string) *peer {
	rdb := clients(t, addrs, false)[0]
	return jobPeer("SET NX", func(ctx context.Context, key string) (bool, error) {
		return rdb.SetNX(ctx, "job:"+key, 1, jobInterval).Result()
	})
}

// jobPeer returns a peer whose lock runs a job, and has nothing to release.
func jobPeer(name string, run func(ctx context.Context, key string) (ran bool, err error)) *peer {
	return &peer{name: name, lock: func(ctx context.Context, key string) (func(context.Context) error, uint64, error) {
		ran, err := run(ctx, key)
		if err == nil && !ran {
			err = fmt.Errorf("the job %s was skipped", key)
		}
		return func(context.Context) error { return nil }, 0, err
	}}
}
