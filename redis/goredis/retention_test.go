package goredis_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis"
	adapter "github.com/pawlock/pawl/redis/goredis"
	"github.com/pawlock/pawl/redis/internal/redistest"
)

func retaining(t *testing.T, node redis.Node, prefix string, r redis.Retention) *client {
	b, err := redis.New(node, &redis.Options{Prefix: prefix, Retention: r})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	return &client{Backend: b, ids: driver.NewIdentity("host:1")}
}

// standingServer returns a server whose clock advances only when the test moves it.
func standingServer(t *testing.T) (*miniredis.Miniredis, redis.Node) {
	m := miniredis.RunT(t)
	m.SetTime(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC))
	return m, adapter.NewNode(newClient(t, m.Addr(), func(o *goredis.Options) { o.ReadTimeout = patience }).rdb)
}

func TestTokensRiseWhenFencesGoAndTheClockIsSetBack(t *testing.T) {
	t.Parallel()
	m, node := standingServer(t)
	short, day := retaining(t, node, "", redis.RetainShort), retaining(t, node, "", redis.RetainDay)
	r, now := rand.New(rand.NewPCG(1, 2)), time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	last, risky := make(map[string]uint64), 0
	for i := range 200 {
		now = now.Add(time.Duration(r.IntN(7)-3) * time.Hour)
		m.SetTime(now)
		m.FastForward(11 * time.Second)
		c := [...]*client{short, short, short, day}[r.IntN(4)]
		claim := c.mutex(fmt.Sprintf("{slot %d}%d", i/20, r.IntN(3)))
		claim.Capacity, claim.Block = 1+r.IntN(4)/3, [...]int{1, 1, 1, 16, 16, 100}[r.IntN(6)]
		if !m.Exists("pawl.fence:lock:"+claim.Key) && uint64(now.UnixMicro()) <= last[claim.Key] {
			risky++
		}
		claim = c.must(t, claim)
		if claim.Grant.Token <= last[claim.Key] {
			t.Fatalf("grant %d, of %s: got the token %d, want more than %d", i, claim.Key, claim.Grant.Token, last[claim.Key])
		}
		last[claim.Key] = claim.Grant.Token + uint64(claim.Block) - 1
		c.release(t, claim)
	}
	if risky < 20 {
		t.Errorf("got %d grants without a fence and with the clock behind, want 20 at least", risky)
	}
}

func TestRetentionOfAReleasedIDDependsOnItsKind(t *testing.T) {
	t.Parallel()
	m, node := standingServer(t)
	c := retaining(t, node, "", redis.RetainShort)
	const digest = "1234567890123456789"
	for key, test := range map[string]struct {
		tail      string
		singleUse bool
		want      time.Duration
	}{
		"library":    {"", false, 10 * time.Second},
		"HTTP":       {digest, false, 5 * time.Minute},
		"single use": {digest, true, 10 * time.Second},
		"quorum":     {"~1", false, 24 * time.Hour},
	} {
		t.Run(key, func(t *testing.T) {
			claim := c.mutex(key)
			claim.SingleUse = test.singleUse
			if test.tail == digest {
				claim.ID = claim.ID[:strings.LastIndexByte(claim.ID, '.')+1]
			}
			claim.ID += test.tail
			if err := c.Release(t.Context(), c.must(t, claim)); err != nil {
				t.Fatal(err)
			}
			if _, err := c.Acquire(t.Context(), claim); !errors.Is(err, driver.ErrLost) {
				t.Errorf("a late copy: got %v, want ErrLost", err)
			}
			if got := m.TTL("pawl.fence:{lock:" + key + "}"); got != test.want {
				t.Errorf("got %v, want %v", got, test.want)
			}
		})
	}
}

func TestShortRetentionShowsThePeriodAndThenDeletesItsKeys(t *testing.T) {
	t.Parallel()
	m, node := standingServer(t)
	for _, period := range []time.Duration{2 * time.Minute, 22 * time.Hour} {
		for _, retention := range []redis.Retention{redis.RetainDay, redis.RetainShort} {
			c := retaining(t, node, "", retention)
			claim := c.mutex(fmt.Sprint(period, retention))
			claim.TTL, claim.Keep = period, period-time.Second
			claim = c.must(t, claim)
			m.FastForward(time.Second)
			c.release(t, claim)
			m.FastForward(time.Minute)
			s, err := c.Inspect(t.Context(), claim.Key, driver.Query{Limit: 1, AllowStale: true})
			if err != nil || len(s.Holders) != 1 || s.Holders[0].TTL != period || s.Last != claim.Grant.Token {
				t.Errorf("%s: got %+v, %v, want the period as the TTL, and the last token", claim.Key, s, err)
			}
			m.FastForward(period - 50*time.Second)
			if got := strings.Contains(fmt.Sprint(m.Keys()), claim.Key); got != (retention == redis.RetainDay) {
				t.Errorf("%s: got the keys %q after the period, want it among them: %v", claim.Key, m.Keys(), !got)
			}
		}
	}
}

func TestReleasedKeysLeaveACluster(t *testing.T) {
	t.Parallel()
	rdb := goredis.NewClusterClient(&goredis.ClusterOptions{Addrs: sharedCluster(t).Addrs(), ReadTimeout: patience})
	defer rdb.Close()
	for _, form := range []struct{ name, prefix, key, fence string }{
		{"no hash tag", "", "k%d", "{%s}"},
		{"hash tag in the key", "", "{%d}k", "%s"},
		{"hash tag in the prefix", "{app}", "k%d", "%s"},
	} {
		t.Run(form.name, func(t *testing.T) {
			prefix := testserver.Unique() + form.prefix
			c := retaining(t, adapter.NewNode(rdb), prefix, redis.RetainShort)
			for i := range 20 {
				claim := c.mutex(fmt.Sprintf(form.key, i))
				claim.Capacity = 1 + i%2
				fence := "pawl.fence:" + fmt.Sprintf(form.fence, prefix+claim.Key)
				claim = c.must(t, claim)
				held := rdb.PTTL(t.Context(), fence).Val()
				c.release(t, claim)
				if left, err := rdb.PTTL(t.Context(), fence).Result(); err != nil || held < 23*time.Hour || left > 10*time.Second {
					t.Fatalf("%s: got a life of %v, and then %v, %v, want a day, and then 10s", fence, held, left, err)
				}
			}
		})
	}
}

// A shardingNode rejects requests that include a slot counter, as a sharding proxy with a different
// hash function does.
type shardingNode struct {
	redis.Node
	words string
	times atomic.Int64 // heartbeats run beside the test's requests
}

func newShardingNode(node redis.Node, words string, times int64) *shardingNode {
	n := &shardingNode{Node: node, words: words}
	n.times.Store(times)
	return n
}

type proxyError struct{ error }

func (proxyError) RedisError() {}

func (n *shardingNode) EvalSHA(ctx context.Context, sha string, keys []string, args ...any) (any, error) {
	if n.times.Load() > 0 && strings.Contains(keys[len(keys)-1], "%") {
		n.times.Add(-1)
		return nil, proxyError{errors.New(n.words)}
	}
	return n.Node.EvalSHA(ctx, sha, keys, args...)
}

func TestFencesLastADayIfAProxyRejectsTheSlotCounter(t *testing.T) {
	t.Parallel()
	s := testserver.SharedRedis(t)
	node := adapter.NewNode(newClient(t, s.Addr).rdb)
	life := func(c *client) time.Duration {
		claim := c.mutex(testserver.Unique())
		redistest.Cycle(t, c, claim)
		return time.Duration(s.Do("PTTL", "pawl.fence:{lock:"+claim.Key+"}").(int64)) * time.Millisecond
	}
	for _, words := range []string{"CROSSSLOT keys of two slots", "ERR keys of two shards"} {
		if got := life(retaining(t, newShardingNode(node, words, 1000), "", redis.RetainShort)); got < 23*time.Hour {
			t.Errorf("after %q: got a fence for %v, want a day", words, got)
		}
	}
	c := retaining(t, newShardingNode(node, "ERR no upstream", 1), "", redis.RetainShort)
	if _, err := c.Acquire(t.Context(), c.mutex(testserver.Unique())); err == nil {
		t.Error("a passing fault: got a grant without the slot counter, want the error")
	}
	if got := life(c); got > 10*time.Second {
		t.Errorf("after a passing fault: got a fence for %v, want 10s", got)
	}
}

// A sharding proxy rejects the slot counter only for some keys. The fence keys of the others may have
// had their TTL shortened, so the backend must keep using their counters.
func TestAProxyThatRefusesOneSlotCounterHidesNoOther(t *testing.T) {
	t.Parallel()
	s := testserver.SharedRedis(t)
	c := retaining(t, newShardingNode(adapter.NewNode(newClient(t, s.Addr).rdb), "CROSSSLOT keys of two slots", 1), "", redis.RetainShort)
	redistest.Cycle(t, c, c.mutex(testserver.Unique()))
	next := c.mutex(testserver.Unique())
	redistest.Cycle(t, c, next)
	if ms := s.Do("PTTL", "pawl.fence:{lock:"+next.Key+"}").(int64); ms > 10_000 {
		t.Errorf("got a fence for %d ms, want the 10s of a key whose counter was read", ms)
	}
}
