package clients

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/pawlock/pawl/internal/testserver"

	"github.com/pawlock/pawl/internal/polltest"
)

// A scene is what a scenario plays with. Its methods act on the shared server, which never fails.
type scene struct {
	*testing.T
	flavour string
	redis   *testserver.Redis
	store   string // the URL of redis
	url     string // of the shared server
	key     string // no other scene has a key that begins so
}

func (s scene) worker(url string) *worker {
	s.Helper()
	return startWorker(s.T, s.flavour, object{"url": url})
}

// take waits for key, and returns its token.
func (s scene) take(key string) uint64 {
	s.Helper()
	g, err := send(http.DefaultClient, s.url, "acquire", object{"key": key, "wait_ms": hung.Milliseconds()})
	if err != nil {
		s.Fatal(err)
	}
	return g.Token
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

// await waits until the key of s has so many holders and waiters.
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

// erase lets the store forget the lock of s, as a failover does.
func (s scene) erase() {
	s.Helper()
	if n := s.redis.Do("DEL", "lock:"+s.key); fmt.Sprint(n) != "1" {
		s.Fatalf("got %v deleted keys, want 1", n)
	}
}

// staysHeld tries to get key for longer than a short TTL, and must fail.
func (s scene) staysHeld(key string) {
	s.Helper()
	_, err := send(http.DefaultClient, s.url, "acquire", object{"key": key, "wait_ms": short + 500})
	if status(err) != http.StatusLocked {
		s.Fatalf("a rival got %v, want 423", err)
	}
}

func (s scene) wantText(got, want string) {
	s.Helper()
	if !strings.Contains(got, want) {
		s.Errorf("got %q, want %q in it", got, want)
	}
}
