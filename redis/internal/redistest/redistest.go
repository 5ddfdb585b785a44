// Package redistest has the tests that the adapter for each Redis client library must pass.
package redistest

import (
	"context"
	"crypto/rand"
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

func open(t *testing.T, o storeurl.Opener, url string) driver.Backend {
	t.Helper()
	u, err := storeurl.Parse(url, o)
	if err != nil {
		t.Fatal(err)
	}
	b, err := u.Open()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { b.Close() })
	return b
}

// start starts a server with the space-separated arguments in args.
func start(t *testing.T, version, args string) *testserver.Redis {
	t.Helper()
	return testserver.StartRedis(t, testserver.RedisOptions{Version: version, Args: strings.Fields(args)})
}

// three starts the servers of a quorum, and returns their addresses.
func three(t *testing.T, version, args string) []string {
	t.Helper()
	return []string{start(t, version, args).Addr, start(t, version, args).Addr, start(t, version, args).Addr}
}

func patient(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return ctx
}

func mutex(key string) driver.Claim {
	return driver.Claim{Key: key, ID: driver.NewIdentity("test").Next(), Weight: 1, Capacity: 1, TTL: time.Minute}
}

// Wire runs the network fault tests that all stores share: a client that vanishes, and an outage.
func Wire(t *testing.T, o storeurl.Opener) {
	if testing.Short() {
		t.Skip("make test-all runs it")
	}
	storetest.RunWire(t, storetest.Server{Addrs: []string{start(t, "", "").Addr}, Connect: func(t *testing.T, addrs []string) driver.Backend {
		return open(t, o, "redis://"+addrs[0])
	}})
}

// URLs opens each kind of URL, and checks that the lock is stored under the URL's database and
// prefix.
func URLs(t *testing.T, o storeurl.Opener) {
	certs := testserver.NewCertificates(t)
	s := testserver.StartRedis(t, testserver.RedisOptions{Socket: true, TLS: certs, Args: strings.Fields("--user app on >p/w= ~app:* ~pawl.* +@all")})
	const query = "?prefix=app:&dial_timeout=60&pool_size=2&client_name=me&username=app&password=p/w="
	c := s.Client()
	if _, err := c.Do(patient(t), "SELECT", 3); err != nil {
		t.Fatal(err)
	}
	for key, url := range map[string]string{
		"socket": "redis+socket://" + s.Socket + query + "&virtual_host=3&protocol=2",
		"tls":    "valkeys://" + s.Addr + "/3" + query + "&ca=" + certs.CA + "&cert=" + certs.ClientCert + "&key=" + certs.ClientKey,
	} {
		if _, err := open(t, o, url).Acquire(patient(t), mutex(key)); err != nil {
			t.Errorf("%s: %v", key, err)
		}
		if n, err := c.Do(patient(t), "EXISTS", "app:"+key); n != int64(1) {
			t.Errorf("%s: got %v, %v, want the lock under its prefix in database 3", key, n, err)
		}
	}
	if got := s.Do("CLIENT", "LIST").(string); !strings.Contains(got, " user=app ") || !strings.Contains(got, " name=me ") {
		t.Errorf("got the clients %s, want the user and the name of the URL", got)
	}
	storetest.Refused(t, open(t, o, "rediss://"+s.Addr+query), driver.ErrUnsupported, "insecure=true")
	trusting, other := "rediss://"+s.Addr+query+"&ca="+certs.CA, testserver.NewCertificates(t)
	storetest.Refused(t, open(t, o, trusting), driver.ErrUnsupported, "add ?cert=FILE&key=FILE")
	storetest.Refused(t, open(t, o, trusting+"&cert="+other.ClientCert+"&key="+other.ClientKey), driver.ErrUnsupported, "rejected the client certificate")

	t.Run("Redlock", func(t *testing.T) {
		servers := three(t, "6.2", "")
		acquireOnRedlock(t, o, "redlock://"+strings.Join(servers, ","), nil)
		same := []string{servers[0], testserver.StartProxy(t, servers[0]).Addr, testserver.StartProxy(t, servers[0]).Addr}
		b, err := storeurl.Open("redlock://"+strings.Join(same, ",")+"?prefix=same:", o)
		if err == nil { // Open may return before the probes have finished
			defer b.Close()
			polltest.Until(t, "the nodes answer", func() bool {
				_, err = b.Acquire(patient(t), mutex("k"))
				return err == nil || strings.Contains(err.Error(), "not usable as a quorum node")
			})
		}
		if err == nil || !strings.Contains(err.Error(), "same server") {
			t.Errorf("one server under three names: got %v, want that it is refused", err)
		}
	})
}

// acquireOnRedlock acquires a new key, and checks that the error matches want.
func acquireOnRedlock(t *testing.T, o storeurl.Opener, url string, want error) {
	t.Helper()
	const maxSkew = 500 * time.Millisecond // a slower response can look like clock skew, and cost a server its vote
	polltest.RetryIfSlow(t, "Acquire", maxSkew, func() error {
		b := open(t, o, url) // a new client, which has not marked any server as unresponsive
		if _, err := b.Acquire(patient(t), mutex(rand.Text())); !errors.Is(err, want) {
			return fmt.Errorf("got %v, want %v", err, want)
		}
		return nil
	})
}
