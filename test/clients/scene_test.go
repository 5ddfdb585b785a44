package clients

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/testserver"

	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// A scene is the fixture of a scenario. Its methods use the shared server, into which no faults are
// injected.
type scene struct {
	*testing.T
	flavour string
	redis   *testserver.Redis
	store   string // the URL of redis
	url     string // the shared server's URL
	target  string // the workers' URL: url, or store to get a private server
	key     string // also a key prefix that no other scene uses
}

// proxied starts a proxy in front of the target, and returns it with the URL to connect through it.
func (s scene) proxied() (*testserver.Proxy, string) {
	scheme, address, _ := strings.Cut(s.target, "://")
	wire := testserver.StartProxy(s.T, address)
	return wire, scheme + "://" + wire.Addr
}

func (s scene) worker(url string) *worker {
	s.Helper()
	return startWorker(s.T, s.flavour, object{"url": url})
}

// take waits for key, and acquires it through the shared server.
func (s scene) take(key string) {
	s.Helper()
	polltest.UntilNil(s.T, "the lock "+key, func() error {
		_, err := send(http.DefaultClient, s.url, "acquire", object{"key": key, "wait_ms": 30_000})
		return err
	})
}

type lockState struct {
	Holders, Waiters []struct {
		Holder string
		Token  uint64
	}
}

func (s scene) state(key string) (state lockState) {
	s.Helper()
	status, text := get(s.T, s.url+"/v1/lock?key="+url.QueryEscape(key))
	if err := json.Unmarshal([]byte(text), &state); err != nil || status != http.StatusOK {
		s.Fatalf("got %d %s, want the state of %s", status, text, key)
	}
	return state
}

// await waits until the scene's key has the given numbers of holders and waiters.
func (s scene) await(holders, waiters int) (state lockState) {
	s.Helper()
	polltest.Until(s.T, "the right number of holders and waiters", func() bool {
		state = s.state(s.key)
		return len(state.Holders) == holders && len(state.Waiters) == waiters
	})
	return state
}

func (s scene) force() {
	s.Helper()
	order := object{"key": s.key, "holder": s.await(1, 0).Holders[0].Holder, "why": "stuck since noon"}
	if _, err := send(http.DefaultClient, s.url, "force-release", order); err != nil {
		s.Fatal(err)
	}
}

// erase deletes the scene's lock from the store, as a failover may.
func (s scene) erase() {
	s.Helper()
	if n := s.redis.Do("DEL", "lock:"+s.key); fmt.Sprint(n) != "1" {
		s.Fatalf("got %v deleted keys, want 1", n)
	}
}

// awaitRenewal waits until each key was renewed after this call. ttl is that of their locks, in milliseconds.
func awaitRenewal(t *testing.T, redis *testserver.Redis, ttl int, keys ...string) {
	t.Helper()
	c, began := redis.Client(), time.Now()
	for _, key := range keys {
		polltest.Until(t, "a renewal of "+key, func() bool {
			passed := time.Since(began).Milliseconds() // measured before the request, so a stall can only make it too small
			answer, err := c.Do(t.Context(), "PTTL", "lock:"+key)
			left, _ := answer.(int64)
			if left <= 0 {
				t.Fatalf("got %v and %v as the TTL of %s, want that it is held", answer, err, key)
			}
			return passed+left > int64(ttl)+100
		})
	}
}

func (s scene) wantText(got, want string) {
	s.Helper()
	if !strings.Contains(got, want) {
		s.Errorf("got %q, want %q in it", got, want)
	}
}
