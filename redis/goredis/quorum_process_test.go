package goredis_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence"
	"github.com/pawlock/pawl/fence/fenceredis"
	"github.com/pawlock/pawl/quorum"
	"github.com/pawlock/pawl/redis"
	adapter "github.com/pawlock/pawl/redis/goredis"
)

// quorumChild names the environment variable that configures a round's child processes. It holds the
// servers' addresses, with the resource's last, the duration, whether to use a quarantine, and the bug
// to inject.
const quorumChild = "PAWL_TEST_QUORUM_CHILD"

// These are the bugs that a round can inject. The constant sound injects none.
const (
	sound      = ""
	acceptsAll = "a guard that accepts all"
	twoSteps   = "a guard that checks, and writes later"
	oneCounter = "tokens of a counter that starts again"
)

// This test injects bugs, to show that the checks of TestTokensRiseWhileServersFail can fail.
func TestMistakesOfAQuorumAndItsGuardAreFound(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("takes some seconds")
	}
	for plant, finds := range map[string]string{acceptsAll: "fenced writes", twoSteps: "fenced writes", oneCounter: "token order"} {
		t.Run(plant, func(t *testing.T) {
			r := quorumRound(t, game{during: 3 * time.Second, plant: plant})
			if found := strings.Join(r.wrong, "\n"); !strings.Contains(found, finds) {
				t.Errorf("found %q in %d leases, want %s", found, r.leases, finds)
			}
		})
	}
}

// TestQuorumProcess is the main function of a round's child processes. On its own it is skipped.
func TestQuorumProcess(t *testing.T) {
	if os.Getenv(quorumChild) == "" {
		t.Skip("is run by TestTokensRiseWhileServersFail")
	}
	var addresses, during, plant string
	var guarded bool
	if _, err := fmt.Sscanf(os.Getenv(quorumChild), "%s %s %t %q", &addresses, &during, &guarded, &plant); err != nil {
		t.Fatal(err)
	}
	addrs := strings.Split(addresses, ",")
	d, err := time.ParseDuration(during)
	if err != nil {
		t.Fatal(err)
	}
	var options *redis.Options
	if guarded {
		options = &redis.Options{Quarantine: &brief}
	}
	resource := goredis.NewClient(&goredis.Options{Addr: addrs[len(addrs)-1]})
	defer resource.Close()
	q := quorumOf(t, nodesWith(t, addrs[:len(addrs)-1], options), &quorum.Options{Timeout: 300 * time.Millisecond})
	client, err := pawl.New(q, &pawl.Options{TTL: time.Second})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	// An injected bug shows within three leases of one process, so get at least three, however slow the
	// machine is.
	owed, patience := 0, time.Second
	if plant != sound {
		owed, patience = 3, time.Minute
	}
	finish := func() error { return nil } // finishes the paused write of the previous lease
	for end := time.Now().Add(d); time.Now().Before(end) || owed > 0 && time.Since(end) < patience; {
		ctx, cancel := context.WithDeadline(context.Background(), end.Add(patience))
		sent := time.Now()
		lease, err := client.Mutex("k").Acquire(ctx)
		cancel()
		if err != nil {
			continue // a brief outage
		}
		owed--
		token := lease.Token()
		if plant == oneCounter {
			n, err := resource.Incr(context.Background(), "counter").Result()
			if err != nil {
				t.Fatal(err)
			}
			token.Number = 1 + uint64(n)%2
		}
		answered := time.Now()
		lost := make(chan time.Time, 1)
		stop := context.AfterFunc(lease.Context(t.Context()), func() { lost <- time.Now() })
		slow := beginWrite(resource, token, plant)
		wrote := []error{work(lease, resource, token, plant), finish()}
		finish = slow
		ended := time.Now()
		if !stop() {
			ended = <-lost
		}
		if deadline := lease.Deadline(); deadline.Before(ended) { // the lease expired while this process was paused
			ended = deadline
		}
		straggler := make(chan error, 1)
		go func() { straggler <- writeNowAndThen(resource, token, plant) }() // this write races with the release
		_ = lease.Release(context.Background())
		fmt.Println("lease", lease.ID(), token.Number, sent.UnixNano(), answered.UnixNano(), ended.UnixNano())
		time.Sleep(rand.N(50 * time.Millisecond)) // by then the next holder has written, or is about to
		wrote = append(wrote, writeNowAndThen(resource, token, plant), <-straggler)
		if err := errors.Join(wrote...); err != nil {
			t.Error(err)
		}
	}
	if err := finish(); err != nil {
		t.Error(err)
	}
}

// work writes to the resource a few times with token, and stops early if the lease is lost.
func work(lease *pawl.Lease, resource *goredis.Client, token pawl.Token, plant string) error {
	for range 1 + rand.IntN(6) {
		if !lease.Valid() {
			return nil
		}
		if err := write(resource, token, plant); err != nil {
			return err
		}
		select {
		case <-lease.Context(context.Background()).Done():
			return nil
		case <-time.After(rand.N(100 * time.Millisecond)):
		}
	}
	return nil
}

func writeNowAndThen(resource *goredis.Client, token pawl.Token, plant string) error {
	if rand.IntN(3) > 0 {
		return nil
	}
	return write(resource, token, plant)
}

// beginWrite starts a write that pauses inside the guard until finish is called.
func beginWrite(resource *goredis.Client, token pawl.Token, plant string) (finish func() error) {
	begun, goOn, done := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	go func() { done <- writeWithPause(resource, token, plant, func() { close(begun); <-goOn }) }()
	select {
	case <-begun:
		return func() error { close(goOn); return <-done }
	case err := <-done:
		return func() error { return err }
	}
}

func write(resource *goredis.Client, token pawl.Token, plant string) error {
	return writeWithPause(resource, token, plant, func() {})
}

// writeWithPause writes to the resource through its guard, and calls pause in the middle. Each write
// is appended to the list "writes", which has the accepted ones in the order in which they took
// effect.
func writeWithPause(resource *goredis.Client, token pawl.Token, plant string, pause func()) error {
	ctx := context.Background()
	guard, accepted := fenceredis.New(adapter.NewNode(resource)), fmt.Sprint(token.Number, true)
	err := error(nil)
	switch plant {
	case acceptsAll:
		pause()
		return resource.RPush(ctx, "writes", accepted).Err()
	case twoSteps:
		if err = guard.Do(ctx, "writes", token, func(context.Context) error { return nil }); err == nil {
			pause()
			return resource.RPush(ctx, "writes", accepted).Err()
		}
	default:
		err = guard.Do(ctx, "writes", token, func(ctx context.Context) error {
			pause()
			fenceredis.Queue(ctx, []string{"writes"}, "RPUSH", "writes", accepted)
			return nil
		})
	}
	if errors.Is(err, fence.ErrStale) {
		return resource.RPush(ctx, "writes", fmt.Sprint(token.Number, false)).Err()
	}
	return err
}
