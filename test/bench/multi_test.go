package bench_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/bsm/redislock"

	"github.com/pawlock/pawl"
	adapter "github.com/pawlock/pawl/redis/goredis"
)

// TestMulti compares a Multi, which sends a request for each key, with redislock's ObtainMulti, which
// takes all keys in one script.
func TestMulti(t *testing.T) {
	addrs := delayed(t, newServers(t, 1).addrs())
	r := newReport(t, "Several keys at once")
	table := r.table(fmt.Sprint("One caller on Redis, with ", *delay, " of delay"), "keys", "pawl, per second", "as a multiple of ObtainMulti")
	for _, keys := range []int{2, 10, 100} {
		ours, theirs := newPawlMulti(t, addrs, keys), newRedislockMulti(t, addrs, keys)
		var rates, ratios []float64
		for range *rounds {
			rate := r.rate(ours, "multi", 1)
			rates, ratios = append(rates, rate), append(ratios, rate/r.rate(theirs, "multi", 1))
		}
		table.row(fmt.Sprint(keys), fmt.Sprintf("%.0f", median(rates)), fmt.Sprintf("%.2f", median(ratios)))
	}
}

func newPawlMulti(t testing.TB, addrs []string, keys int) *peer {
	b := adapter.New(clients(t, addrs, false)[0])
	client, err := pawl.New(b, &pawl.Options{TTL: ttl})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		client.Close()
		b.Close()
	})
	return &peer{name: "pawl", lock: func(ctx context.Context, prefix string) (func(context.Context) error, uint64, error) {
		locks := make([]*pawl.Lock, keys)
		for i := range locks {
			locks[i] = client.Mutex(fmt.Sprint(prefix, "/", i))
		}
		leases, err := client.Multi(locks...).Acquire(ctx)
		return leases.Release, 0, err
	}}
}

func newRedislockMulti(t testing.TB, addrs []string, keys int) *peer {
	locker := redislock.New(clients(t, addrs, false)[0])
	return &peer{name: "redislock", lock: func(ctx context.Context, prefix string) (func(context.Context) error, uint64, error) {
		names := make([]string, keys)
		for i := range names {
			names[i] = fmt.Sprint("redislock:", prefix, "/", i)
		}
		lock, err := locker.ObtainMulti(ctx, names, ttl, nil)
		if err != nil {
			return nil, 0, err
		}
		return lock.Release, 0, nil
	}}
}
