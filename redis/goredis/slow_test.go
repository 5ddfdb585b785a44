package goredis_test

import (
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/quorum"
)

// A response that would be too slow for a grant must still count for a renewal.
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
