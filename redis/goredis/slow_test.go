package goredis_test

import (
	"regexp"
	"strconv"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/testserver"
	"github.com/pawlock/pawl/quorum"
)

var handshakesAndScripts = regexp.MustCompile(`cmdstat_(?:hello|evalsha|eval):calls=(\d+)`)

// A quick server becomes slow. The next acquire must wait for its answer. If it gave up
// and sent another request, each would take the time of an answer more. We count requests
// and handshakes, because the time itself says little on a busy machine.
func TestTheFirstSlowAnswerCostsOneRoundTripMoreAtMost(t *testing.T) {
	t.Parallel()
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	p := testserver.StartProxy(t, s.Addr)
	c := newLocks(t, newClient(t, p.Addr).Backend, nil)
	sent := func() (n int) {
		for _, m := range handshakesAndScripts.FindAllStringSubmatch(s.Do("INFO", "commandstats").(string), -1) {
			calls, _ := strconv.Atoi(m[1])
			n += calls
		}
		return n
	}
	for _, latency := range []time.Duration{60 * time.Millisecond, 300 * time.Millisecond} {
		for range 20 {
			lockOf(t, c.Mutex("k")).Release(t.Context())
		}
		p.Delay(testserver.Replies, latency)
		before := sent()
		lease := lockOf(t, c.Mutex("k"))
		if n := sent() - before; n > 2 {
			t.Errorf("answers take %v: the first acquire sent %d requests, one after the other, want 2 at most", latency, n)
		}
		p.Heal()
		lease.Release(t.Context())
	}
}

// Answers that are too slow for a grant still renew a lease.
func TestAQuorumWaitsForSlowRenewals(t *testing.T) {
	t.Parallel()
	var proxies []*testserver.Proxy
	var addrs []string
	for _, addr := range startRedlock(t, 3).addrs() {
		p := testserver.StartProxy(t, addr)
		proxies, addrs = append(proxies, p), append(addrs, p.Addr)
	}
	lease := lockOf(t, newLocks(t, quorumOf(t, nodesAt(t, addrs), new(quorum.Options)), &pawl.Options{TTL: time.Minute}).Mutex("k"))
	for _, p := range proxies {
		p.Delay(testserver.Replies, 1200*time.Millisecond)
		defer p.Heal()
	}
	if err := lease.Renew(t.Context()); err != nil {
		t.Error(err)
	}
}
