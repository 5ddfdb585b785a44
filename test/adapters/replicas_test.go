package adapters_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis/goredis"
)

// patience is the timeout for events that must happen eventually. It is not a performance requirement.
const patience = time.Minute

// A replica is one of several machines that do the same work.
type replica struct {
	*pawl.Client
	backend  driver.Backend
	addr     string        // the Redis server's address
	released chan struct{} // receives each release
	lost     chan struct{} // receives each loss
}

// startReplicas starts a Redis server and three replicas that share it.
func startReplicas(t *testing.T) []*replica {
	server := testserver.StartRedis(t, testserver.RedisOptions{})
	replicas := make([]*replica, 3)
	for i := range replicas {
		replicas[i] = newReplica(t, server.Addr, pawl.Options{Label: fmt.Sprint("replica ", i)})
	}
	return replicas
}

func newReplica(t *testing.T, addr string, opts pawl.Options) *replica {
	t.Helper()
	rdb := redis.NewClient(&redis.Options{Addr: addr, ReadTimeout: patience})
	t.Cleanup(func() { rdb.Close() })
	r := &replica{backend: goredis.New(rdb), addr: addr, released: make(chan struct{}, 100), lost: make(chan struct{}, 100)}
	opts.RenewEvery = 100 * time.Millisecond // to detect a release request or a loss quickly
	opts.Observer = &pawl.Observer{
		Released: func(*pawl.Lease, time.Duration, error) { r.released <- struct{}{} },
		Lost:     func(*pawl.Lease, *pawl.LostError) { r.lost <- struct{}{} },
	}
	var err error
	if r.Client, err = pawl.New(r.backend, &opts); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.Close() })
	return r
}

// takeAway force-releases key.
func (r *replica) takeAway(t *testing.T, key string) {
	t.Helper()
	state, err := r.Inspect(t.Context(), key)
	if err == nil && len(state.Holders) == 0 {
		err = fmt.Errorf("nobody holds %s", key)
	}
	if err == nil {
		err = r.ForceRelease(t.Context(), key, state.Holders[0].ID, "the test wants a loss")
	}
	if err != nil {
		t.Fatal(err)
	}
}

// receive returns the next value of c.
func receive[T any](t *testing.T, c <-chan T, what string) T {
	t.Helper()
	select {
	case v := <-c:
		return v
	case <-time.After(patience):
		t.Fatalf("waited in vain for %s", what)
		panic("unreachable")
	}
}

// cause waits until ctx is done, and returns its cause.
func cause(t *testing.T, ctx context.Context) error {
	t.Helper()
	receive(t, ctx.Done(), "the end of the context")
	return context.Cause(ctx)
}
