package goredis_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis"
	adapter "github.com/pawlock/pawl/redis/goredis"
)

// A repeating node sends each script twice and returns the second response, as a proxy that retries
// may do.
type repeating struct {
	redis.Node
	between *func()     // runs between the two copies of each script
	turn    *sync.Mutex // serializes requests, because a large batch would fill the pipe to miniredis in both directions
}

func (n repeating) twice(send func() (any, error)) (any, error) {
	alone := func() (any, error) {
		n.turn.Lock()
		defer n.turn.Unlock()
		return send()
	}
	if _, err := alone(); err != nil {
		return nil, err
	}
	(*n.between)()
	return alone()
}

func (n repeating) EvalSHA(ctx context.Context, sha string, keys []string, args ...any) (any, error) {
	return n.twice(func() (any, error) { return n.Node.EvalSHA(ctx, sha, keys, args...) })
}

func (n repeating) Eval(ctx context.Context, script string, keys []string, args ...any) (any, error) {
	return n.twice(func() (any, error) { return n.Node.Eval(ctx, script, keys, args...) })
}

// Keys don't expire with real time here, so a pause of the test process can't expire a receipt.
func TestARequestThatIsExecutedTwiceReportsNoLoss(t *testing.T) {
	m := newMiniredis(t)
	m.ClockTTL(false)
	rdb := dialMiniredis(t, m.Dial)
	other := &client{Backend: adapter.New(rdb), ids: driver.NewIdentity("other")}
	defer other.Close()
	force := driver.Notice{Force: true, By: "me"}
	for name, end := range map[string]func(*client, driver.Claim) error{
		"release": func(c *client, held driver.Claim) error { return c.Release(t.Context(), held) },
		"force":   func(c *client, held driver.Claim) error { return c.Revoke(t.Context(), held.Key, held.ID, force) },
		"keep": func(c *client, held driver.Claim) error {
			held.Keep = time.Second
			return c.Release(t.Context(), held)
		},
		"downgrade": func(c *client, held driver.Claim) error {
			held.Weight, held.Downgrade = 1, true
			if g, err := c.Acquire(t.Context(), held); err != nil || g.Token != held.Grant.Token {
				return errors.Join(err, errors.New("the grant has changed"))
			}
			return c.Release(t.Context(), held)
		},
	} {
		for _, weight := range []int{2, 3} { // a share, and the whole key
			t.Run(fmt.Sprint(name, weight), func(t *testing.T) {
				between := func() {}
				b, err := redis.New(repeating{adapter.NewNode(rdb), &between, new(sync.Mutex)}, nil)
				if err != nil {
					t.Fatal(err)
				}
				defer b.Close()
				c := &client{Backend: b, ids: driver.NewIdentity("me")}
				claim := func() driver.Claim {
					return driver.Claim{Key: t.Name(), ID: c.ids.Next(), Weight: weight, Capacity: 3, TTL: time.Hour}
				}
				held := c.must(t, claim())
				between = func() { // any Keep expires, and another client acquires and releases
					m.FastForward(2 * time.Second)
					next := other.mutex(held.Key)
					if next.Grant, err = other.Acquire(t.Context(), next); err == nil {
						other.release(t, next)
					}
				}
				if err := end(c, held); err != nil {
					t.Errorf("a claim that held: got %v, want success", err)
				}
				between = func() {}
				if err := c.Revoke(t.Context(), held.Key, held.ID, force); !errors.Is(err, driver.ErrLost) {
					t.Errorf("a new request for the claim that has ended: got %v, want ErrLost", err)
				}
				held = c.must(t, claim())
				m.Del("lock:" + held.Key)
				if err := end(c, held); !errors.Is(err, driver.ErrLost) {
					t.Errorf("a claim that was deleted: got %v, want ErrLost", err)
				}
			})
		}
	}
}

func TestReleasesThatAreRepeatedTogetherAreNoLoss(t *testing.T) {
	m := newMiniredis(t)
	m.ClockTTL(false)
	between := func() {}
	b, err := redis.New(repeating{adapter.NewNode(dialMiniredis(t, m.Dial)), &between, new(sync.Mutex)}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	c := &client{Backend: b, ids: driver.NewIdentity("me")}
	const readers = 20
	for range 2 {
		between = func() {}
		var held []driver.Claim
		for range readers {
			held = append(held, c.must(t, driver.Claim{Key: "k", ID: c.ids.Next(), Weight: 1, Capacity: driver.Unlimited, TTL: time.Hour}))
		}
		var first, all sync.WaitGroup
		first.Add(readers)
		between = func() { first.Done(); first.Wait() }
		for _, claim := range held {
			all.Go(func() { c.release(t, claim) })
		}
		all.Wait()
	}
	if got := len(m.Keys()); got != 1+readers {
		t.Errorf("got the keys %v, want the fence, and a receipt for each of %d releases at once", m.Keys(), readers)
	}
}

func TestAUserWhoMayNotWriteReceiptsReleases(t *testing.T) {
	s := testserver.StartRedis(t, testserver.RedisOptions{
		Args: strings.Fields("--user u on >p +@all &* ~lock:* ~pawl.line:* ~pawl.shares:* ~pawl.claims:* ~pawl.fence:* ~pawl.master:* ~pawl.roll:*"),
	})
	c := newClient(t, s.Addr, func(o *goredis.Options) { o.Username, o.Password = "u", "p" })
	for range 2 {
		c.release(t, c.must(t, c.mutex("k")))
		if err := c.Revoke(t.Context(), "k", c.must(t, c.mutex("k")).ID, driver.Notice{Force: true}); err != nil {
			t.Errorf("Revoke: %v", err)
		}
	}
}

// The server has the smallest possible size limits. The lock keys have the maximum length, and consist
// of bytes that must be escaped.
func TestADeadClientsKeysExpireAndDoNotPreventARestart(t *testing.T) {
	s := testserver.StartRedis(t, testserver.RedisOptions{
		Args: strings.Fields("--proto-max-bulk-len 1mb --client-query-buffer-limit 1mb --appendonly yes --appendfsync always"),
	})
	c := newClient(t, s.Addr, func(o *goredis.Options) { o.ReadTimeout = patience })
	long := func(last, weight int) driver.Claim {
		return driver.Claim{Key: strings.Repeat("%", driver.MaxKey-1) + fmt.Sprint(last), ID: c.ids.Next(), Label: strings.Repeat("l", driver.MaxLabel),
			Weight: weight, Capacity: 2, TTL: time.Hour, Queue: true}
	}
	for i := range 2 {
		c.release(t, c.must(t, long(i, 2)))
		held := c.must(t, long(i, 1+i))
		if _, err := c.Acquire(t.Context(), long(i, 2)); !errors.Is(err, driver.ErrHeld) {
			t.Fatalf("Acquire of a held key: got %.200v, want ErrHeld", err)
		}
		if err := c.Revoke(t.Context(), held.Key, held.ID, driver.Notice{By: held.Label, Why: held.Label}); err != nil {
			t.Fatalf("Revoke: %.200v", err)
		}
	}
	s.Kill()
	s.Start()
	keys := lasting(s)
	if len(keys) != 9 { // a lock, queue, claims and fence key for each of two locks, and one set of shares
		t.Errorf("got %d keys after the restart, want 9", len(keys))
	}
	for _, key := range keys {
		if left := s.Do("PTTL", key).(int64); left <= 0 || left > 24*time.Hour.Milliseconds() {
			t.Errorf("%.20s lives for %d ms, want a day at most", key, left)
		}
	}
}
