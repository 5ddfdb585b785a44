package clients

import (
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/handle"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// Node's Redis store applies the rule itself, and the others leave it to their server.
func TestAWaitForTheStoreCountsTowardsThePeriod(t *testing.T) {
	t.Parallel()
	const (
		interval = 120 * time.Second
		period   = 110 * time.Second
		delay    = 7 * time.Second // more than twice as long as a freeze
	)

	// Each obstacle delays the acquire until the function that it returns is called.
	for _, test := range []struct {
		name     string
		obstacle func(redisScene) (end func())
		counts   bool
	}{
		{"an outage", func(s redisScene) func() {
			s.proxy.always(func(c *scriptCall) bool {
				if c.is(acquires...) {
					c.reply("{err = 'LOADING Redis is loading the dataset in memory'}")
				}
				return true
			})
			return func() { s.proxy.always(nil) }
		}, true},
		{"a lost response, whose grant is already that old", func(s redisScene) func() {
			s.proxy.always(func(c *scriptCall) bool { return !c.is(acquires...) || s.dropReply(c) })
			return func() { s.proxy.always(nil) }
		}, false},
		{"a holder", func(s redisScene) func() {
			s.redis.Do("SET", "lock:k", "of another library")
			return func() { s.redis.Do("DEL", "lock:k") }
		}, false},
	} {
		for _, flavour := range []string{"threads", "node", "ioredis"} {
			t.Run(test.name+"/"+flavour, func(t *testing.T) {
				t.Parallel()
				s := newRedisScene(t, flavour, testserver.RedisOptions{})
				w := startWorker(t, flavour, object{"url": "redis://" + s.proxy.addr})
				w.hold("warm", "ttl", long).leave()
				w.hold("warm", "ttl", long, "slots", 2).leave() // The proxy now knows the scripts.
				s.proxy.drain()

				end := test.obstacle(s)
				job := w.ask("k", "ttl", long, "every", interval.Milliseconds(), "wait", long)
				polltest.Until(t, "an attempt", func() bool {
					for _, call := range s.proxy.drain() {
						if call.is(acquires...) {
							return true
						}
					}
					return false
				})
				time.Sleep(delay)
				end()

				job.want("held")
				granted, err := handle.Parse(job.do("detach").want("detached"))
				must(t, err)
				if counted := granted.Every < period-delay/2; counted != test.counts {
					t.Errorf("got a period of %v after a delay of %v, want that the delay counts: %t", granted.Every, delay, test.counts)
				}
			})
		}
	}
}
