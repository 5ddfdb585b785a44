package clients

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// On an idle machine, -ttl=15s -rounds=12 also shows that the renewals arrive in time.
var (
	ttl    = flag.Duration("ttl", time.Hour, "of each lock of a crowd")
	rounds = flag.Int64("rounds", 1, "how often each client of a crowd renews its lock")
)

const (
	clients    = 1000
	renewEvery = 5 * time.Second
)

// errLost means that a client's lease has expired on its own clock, or was lost in the store.
var errLost = errors.New("lost")

// A crowd simulates many HTTP clients, each with its own lock.
type crowd struct {
	urls     []string // the servers' URLs, used round-robin
	turn     atomic.Int64
	renewals atomic.Int64
	repeated atomic.Int64
	least    atomic.Int64 // the shortest time that remained on a lease at its renewal, in milliseconds
}

func newCrowd(urls ...string) *crowd {
	c := &crowd{urls: urls}
	c.least.Store(ttl.Milliseconds())
	return c
}

// send sends a request to the next server.
func (c *crowd) send(client *http.Client, op string, body any) (grant, error) {
	return send(client, c.urls[int(c.turn.Add(1))%len(c.urls)], op, body)
}

// hold acquires key, renews it until done is closed, and releases it.
func (c *crowd) hold(key string, ready *sync.WaitGroup, done <-chan struct{}) error {
	// Each client has its own connections. A shared pool would dial spare ones, and the server closes
	// those after 10 s without a request, perhaps just when a release uses one.
	client := &http.Client{Transport: new(http.Transport)}
	defer client.CloseIdleConnections()

	claim := map[string]any{"key": key, "ttl_ms": ttl.Milliseconds(), "id": fmt.Sprintf("%032x", rand.Uint64())}
	sent := time.Now()
	held, err := c.send(client, "acquire", claim)
	for began := sent; err != nil && time.Since(began) < hung; { // retry, because all clients arrive at the same time
		sent = time.Now()
		held, err = c.send(client, "acquire", claim)
	}
	ready.Done()
	if err != nil {
		return fmt.Errorf("acquire %s: %w", key, err)
	}
	ends := sent.Add(time.Duration(held.Waited+held.Left) * time.Millisecond)
	handle := map[string]any{"handle": held.Handle}
	for wait := rand.N(renewEvery); ; { // stagger the clients' renewals
		select {
		case <-done:
			if _, err := c.send(client, "release", handle); err != nil {
				return fmt.Errorf("release %s: %w", key, err)
			}
			return nil
		case <-time.After(wait):
		}
		sent := time.Now()
		renewed, err := c.send(client, "renew", handle)
		switch left := time.Until(ends); {
		case status(err) == http.StatusGone, left <= 0:
			return fmt.Errorf("renew %s: %w, with %v left: %v", key, errLost, left, err)
		case err != nil: // the server may be starting
			c.repeated.Add(1)
			wait = time.Second
			continue
		case left.Milliseconds() < c.least.Load():
			c.least.Store(left.Milliseconds())
		}
		c.renewals.Add(1)
		ends = sent.Add(time.Duration(renewed.Left) * time.Millisecond)
		wait = renewEvery
	}
}

// run lets all clients hold their locks while f runs, and returns once they have released
// them.
func (c *crowd) run(t *testing.T, f func()) {
	t.Helper()
	done := make(chan struct{})
	var ready, running sync.WaitGroup
	var failed atomic.Int64
	began := time.Now()
	ready.Add(clients)
	for i := range clients {
		running.Go(func() {
			if err := c.hold(fmt.Sprintf("client/%d", i), &ready, done); err != nil && failed.Add(1) <= 3 {
				t.Error(err)
			}
		})
	}
	ready.Wait()
	t.Logf("%d clients acquired their locks in %v", clients, time.Since(began).Round(time.Millisecond))
	f()
	close(done)
	running.Wait()
	t.Logf("%d renewals, %d of them repeated; at least %d of %d ms were left. %d clients failed",
		c.renewals.Load(), c.repeated.Load(), c.least.Load(), ttl.Milliseconds(), failed.Load())
}

func startOnRedis(t *testing.T) string {
	return "redis://" + testserver.StartRedis(t, testserver.RedisOptions{}).Addr
}

// awaitRenewals waits until n more renewals have succeeded.
func (c *crowd) awaitRenewals(t *testing.T, n int64) {
	t.Helper()
	goal := c.renewals.Load() + n
	polltest.Until(t, "renewals", func() bool { return c.renewals.Load() >= goal || t.Failed() })
}

func TestAThousandClientsKeepTheirLocks(t *testing.T) {
	t.Parallel()
	testserver.Needs(t, testserver.Processor)
	c := newCrowd(start(t, startOnRedis(t)).URL)
	c.run(t, func() { c.awaitRenewals(t, *rounds*clients) })
}

func TestAKilledServerLosesNoLock(t *testing.T) {
	t.Parallel()
	testserver.Needs(t, testserver.Processor)
	s := start(t, startOnRedis(t))
	c := newCrowd(s.URL)
	c.run(t, func() {
		for range 3 {
			s.kill()
			s.again(strings.TrimPrefix(s.URL, "http://"))
			c.awaitRenewals(t, *rounds*clients/3)
		}
	})
}

func TestServersThatTakeTurnsKeepAllLocks(t *testing.T) {
	t.Parallel()
	testserver.Needs(t, testserver.Processor)
	redis := startOnRedis(t)
	c := newCrowd(start(t, redis).URL, start(t, redis).URL)
	c.run(t, func() { c.awaitRenewals(t, *rounds*clients) })
}
