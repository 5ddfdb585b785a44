package redistest

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/storeurl"
)

// ByName returns the hosts and the parameters of a URL that names addrs as localhost.
func ByName(certs *testserver.Certificates, addrs ...string) (hosts, query string) {
	return strings.ReplaceAll(strings.Join(addrs, ","), "127.0.0.1", "localhost"),
		slowly + "&ca=" + certs.CA + "&cert=" + certs.ClientCert + "&key=" + certs.ClientKey
}

// TwoStores checks that requests to url fail with an error that contains words, once all its hosts
// have responded.
func TwoStores(t *testing.T, o storeurl.Opener, url, words string) {
	t.Helper()
	var b driver.Backend
	const headStart = 250 * time.Millisecond // after that, a client goes on without a silent host
	polltest.RetryIfSlow(t, "Inspect", headStart, func() error {
		b = open(t, o, url) // a new client for each try, because a client does not survey an unresponsive host again
		if _, err := b.Inspect(patient(t), "k", driver.Query{Limit: 1, AllowStale: true}); !errors.Is(err, driver.ErrUnsupported) {
			return fmt.Errorf("got %v, want ErrUnsupported", err)
		}
		return nil
	})
	storetest.Refused(t, b, driver.ErrUnsupported, words)
}

// RentedSentinels tests Sentinel as hosting providers set it up: the sentinels have their own
// credentials, and their certificate lists no IP address.
func RentedSentinels(t *testing.T, o storeurl.Opener) {
	certs := testserver.NewCertificatesWithoutIP(t)
	options := testserver.SentinelOptions{
		Replicas: 1, Sentinels: 1, Steady: true, Server: testserver.RedisOptions{TLS: certs}, Auth: []string{"user watcher on >secret allchannels +@all"},
	}
	one, other := testserver.StartSentinel(t, options), testserver.StartSentinel(t, options)
	url := func(addrs ...string) string {
		hosts, query := ByName(certs, addrs...)
		return "rediss+sentinel://" + hosts + "/" + one.Name + query + "&sentinel_username=watcher&sentinel_password=secret"
	}
	both := url(one.Addrs()[0], other.Addrs()[0])
	t.Run("certificate", func(t *testing.T) { Cycle(t, open(t, o, url(one.Addrs()...)), mutex("k")) })
	t.Run("password", func(t *testing.T) { ChangedPassword(t, o, url(one.Addrs()...), one.Servers[0]) })
	t.Run("two masters", func(t *testing.T) { TwoStores(t, o, both, "monitor two unrelated masters") })
	t.Run("a failover that one sentinel has missed", func(t *testing.T) {
		promoted, sentinel := one.Servers[1], other.Sentinels[0]
		promoted.Do("REPLICAOF", "NO", "ONE")
		sentinel.Do("SENTINEL", "REMOVE", one.Name)
		sentinel.Do("SENTINEL", "MONITOR", one.Name, "127.0.0.1", strings.TrimPrefix(promoted.Addr, "127.0.0.1:"), 2)
		polltest.Until(t, "the sentinel has reached the new master", func() bool {
			return !strings.Contains(fmt.Sprintf("%q", sentinel.Do("SENTINEL", "MASTER", one.Name)), `"runid" ""`)
		})
		if _, err := open(t, o, both).Inspect(patient(t), "k", driver.Query{Limit: 1, AllowStale: true}); driver.Final(err) {
			t.Errorf("got %v, want no refusal for good", err)
		}
	})
}
