package compat_test

import (
	"strings"
	"sync"
	"testing"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// Each program brings its own scripts to Redis, so both must read and write one queue alike.
func TestTheFirstReleaseSharesAQueueOnRedisWithToday(t *testing.T) {
	old, now := releases(t)[0], today(t)
	server := testserver.StartRedis(t, testserver.RedisOptions{})
	url := "PAWL_URL=redis://" + server.Addr
	old, now = old.with(url), now.with(url)
	var waiters sync.WaitGroup
	t.Cleanup(waiters.Wait)
	for key, pair := range map[string][2]program{"a": {old, now}, "b": {now, old}} {
		holder, other := pair[0], pair[1]
		handle := holder.acquire(t, "--ttl=10m", key)
		for i, p := range []program{other, holder, other} {
			cmd := p.command(t, "run", "--ttl=10m", "--wait=5m", key, "--", "true")
			waiters.Go(func() {
				if out, err := cmd.CombinedOutput(); err != nil {
					t.Errorf("%s: %v\n%s", p.name, err, out)
				}
			})
			polltest.Until(t, "the waiter has a place", func() bool { return server.Do("ZCARD", "pawl.line:{lock:"+key+"}") == int64(i+1) })
		}
		value := server.Do("GET", "lock:"+key).(string) // the ID, a colon and the token
		other.exits(t, 0, "force-release", key, "--id="+value[:strings.LastIndex(value, ":")], "--yes", "--reason=enough")
		waiters.Wait()
		if out, err := holder.command(t, "renew", key, handle).CombinedOutput(); err == nil || !strings.Contains(string(out), "forced by") {
			t.Errorf("%s renews after a force: got %q, %v, want a loss by force", holder.name, out, err)
		}
	}
}
