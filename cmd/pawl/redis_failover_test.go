package main

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/testserver"
)

func TestACommandThatStartsDuringAFailover(t *testing.T) {
	t.Parallel()
	for shape, start := range map[string]func(*testing.T) (url string, master *testserver.Redis, failOver func()){
		"sentinel": func(t *testing.T) (string, *testserver.Redis, func()) {
			s := testserver.StartSentinel(t, testserver.SentinelOptions{Replicas: 1, Sentinels: 1, Steady: true})
			return s.URL(), s.Servers[0], func() {
				s.Sentinels[0].Do("SENTINEL", "SET", s.Name, "down-after-milliseconds", 5000, "failover-timeout", 15000)
			}
		},
		"cluster": func(t *testing.T) (string, *testserver.Redis, func()) {
			c := testserver.StartCluster(t, testserver.ClusterOptions{Masters: 1, Replicas: 1, Steady: true})
			return "redis+cluster://" + strings.Join(c.Addrs(), ","), c.Nodes[0], func() { c.Promote(c.Nodes[1], "TAKEOVER") }
		},
	} {
		for _, state := range []string{"dead", "frozen"} {
			t.Run(shape+"-"+state, func(t *testing.T) {
				t.Parallel()
				url, master, failOver := start(t)
				if state == "dead" {
					master.Kill()
				} else {
					master.Stop()
					defer master.Continue()
				}
				var waiting sync.WaitGroup
				defer waiting.Wait()
				for _, args := range []string{
					"run --ttl 2m --wait 2m a -- true",
					"run --ttl 2m --wait forever b -- true",
					"once --ttl 2m --wait 2m --every 1m c -- true",
					"acquire --ttl 2m --wait 2m d",
				} {
					waiting.Go(func() { expectOnRedis(t, url, args, 0) })
				}
				// If this one waited for its TTL, the others would time out before the failover.
				expectOnRedis(t, url, "run --ttl 130s e -- true", exitUnreachable)
				time.Sleep(time.Second) // the others may have started later
				failOver()
			})
		}
	}
}
