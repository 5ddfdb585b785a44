package goredis_test

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	adapter "github.com/pawlock/pawl/redis/goredis"
	"github.com/pawlock/pawl/redis/internal/redistest"
	"github.com/pawlock/pawl/storeurl"
)

// The nodes announce IP addresses, and their certificate has only the name localhost.
func TestARentedCluster(t *testing.T) {
	t.Parallel()
	certs := testserver.NewCertificatesWithoutIP(t)
	node := testserver.RedisOptions{TLS: certs}
	cluster := testserver.StartCluster(t, testserver.ClusterOptions{Masters: 1, Replicas: 1, Steady: true, Node: node})
	url := func(addrs ...string) string {
		hosts, query := redistest.ByName(certs, addrs...)
		return "rediss+cluster://" + hosts + query
	}
	open := func(t *testing.T, url string, detours ...string) driver.Backend {
		u, err := storeurl.Parse(url, adapter.Opener())
		if err != nil {
			t.Fatal(err)
		}
		u.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, strings.NewReplacer(detours...).Replace(address))
		}
		b, err := u.Open()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { b.Close() })
		return b
	}
	seed := url(cluster.Nodes[1].Addr)
	t.Run("certificate", func(t *testing.T) {
		redistest.Cycle(t, open(t, seed), driver.Claim{Key: "k", ID: driver.NewIdentity("test").Next(), Weight: 1, Capacity: 1, TTL: time.Hour})
	})
	t.Run("a name that the URL lacks", func(t *testing.T) {
		storetest.Refused(t, open(t, strings.Replace(seed, "localhost", "127.0.0.1", 1)), driver.ErrUnsupported, "certificate")
	})
	t.Run("the right name from another authority", func(t *testing.T) {
		stranger := testserver.StartRedis(t, testserver.RedisOptions{TLS: testserver.NewCertificatesWithoutIP(t)})
		storetest.Refused(t, open(t, seed, cluster.Nodes[0].Addr, stranger.Addr), driver.ErrUnsupported, "authority")
	})
	t.Run("password", func(t *testing.T) {
		redistest.ChangedPassword(t, adapter.Opener(), url(cluster.Addrs()...), cluster.Nodes...)
	})
	t.Run("two clusters", func(t *testing.T) {
		other := testserver.StartCluster(t, testserver.ClusterOptions{Masters: 1, Steady: true, Node: node}).Nodes[0]
		both := url(append(cluster.Addrs(), other.Addr)...)
		redistest.TwoStores(t, adapter.Opener(), both, "belong to different clusters")
		other.Do("ACL", "SETUSER", "default", "-cluster|shards") // as on Redis 6
		redistest.TwoStores(t, adapter.Opener(), both, "belong to different clusters")
	})
	t.Run("a failover", func(t *testing.T) {
		cluster.Promote(cluster.Nodes[1], "TAKEOVER")
		if _, err := open(t, url(cluster.Addrs()...)).Inspect(t.Context(), "k", driver.Query{Limit: 1, AllowStale: true}); driver.Final(err) {
			t.Errorf("got %v, want no refusal for good", err)
		}
	})
}
