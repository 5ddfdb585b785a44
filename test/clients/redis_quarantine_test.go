package clients

import (
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// eachRedisClient plays a scene with a private server, and with each Redis library of Node.
func eachRedisClient(t *testing.T, play func(redisScene)) {
	t.Parallel()
	for _, flavour := range []string{"go", "ioredis", "node-redis"} {
		t.Run(flavour, func(t *testing.T) {
			t.Parallel()
			play(newRedisScene(t, flavour, testserver.RedisOptions{}))
		})
	}
}

func TestAfterARestartTheHolderIsToldBeforeARivalIsGranted(t *testing.T) {
	eachRedisClient(t, func(s redisScene) {
		holder, rival := s.start().hold("k", "ttl", short), s.start()
		s.redis.Kill()
		s.redis.Start()
		rival.hold("k", "ttl", short)
		select {
		case <-holder.told:
		default:
			s.Error("the rival has the lock, and the holder was not told")
		}
	})
}

// The pause does not cover so long a lease, so its holder must notice without waiting for its TTL.
func TestARestartIsNoticedWithALongTTL(t *testing.T) {
	t.Parallel()
	for _, flavour := range []string{"threads", "asyncio", "node", "ioredis", "node-redis"} {
		t.Run(flavour, func(t *testing.T) {
			t.Parallel()
			redis := testserver.StartRedis(t, testserver.RedisOptions{})
			holder := startWorker(t, flavour, object{"url": "redis://" + redis.Addr}).hold("k", "ttl", 3_600_000)
			redis.Kill()
			redis.Start()
			holder.wantLoss()
		})
	}
}

func TestAPauseSaysWhyAndForHowLong(t *testing.T) {
	eachRedisClient(t, func(s redisScene) {
		s.warm()
		s.redis.Pause(time.Hour)
		text := s.start().ask("k", "ttl", long, "wait", 0).want("UnavailableError")
		if !strings.Contains(text, "in quarantine for ") || !strings.Contains(text, "has lost writes") {
			s.Errorf("got %q, want the pause and its reason", text)
		}
		s.wantNoLock()
	})
}

// The waiter's record is set to that of one that was woken long ago, which the next acquire would remove.
func TestAWaiterKeepsItsPlaceThroughAPause(t *testing.T) {
	eachRedisClient(t, func(s redisScene) {
		const claims = "pawl.claims:{lock:k}"
		s.redis.Do("SET", "lock:k", "somebody")
		s.start().ask("k", "ttl", long)
		polltest.Until(s.T, "the waiter is queued", func() bool { return s.exists(claims) })
		s.redis.Pause(time.Hour)
		s.redis.Do("SAVE")
		s.redis.Kill()
		s.redis.Start()

		const record = `local id = redis.call('ZRANGE', 'pawl.line:{lock:k}', 0, 0)[1]
			local record = redis.call('HGET', KEYS[1], id) `
		s.redis.Do("EVAL", record+`redis.call('HSET', KEYS[1], id, (string.gsub(record, '^%a (%d+ %d+) %d+', 'c %1 1')))`, 1, claims)
		s.redis.Do("DEL", "lock:k")
		polltest.Until(s.T, "the place is renewed", func() bool {
			fields := strings.Fields(s.redis.Do("EVAL", record+"return record", 1, claims).(string))
			return fields[0] == "w" && fields[3] != "1"
		})
		s.wantNoLock()
	})
}

func TestNodeCanOptOutOfTheQuarantine(t *testing.T) {
	t.Parallel()
	s := newRedisScene(t, "ioredis", testserver.RedisOptions{})
	s.warm()
	s.redis.Pause(time.Hour)
	s.start("noQuarantine", true).hold("k", "ttl", long, "wait", 0).leave()
}
