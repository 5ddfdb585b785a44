package redistest

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/retry"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis/internal/failure"
	"github.com/pawlock/pawl/storeurl"
)

// CutOffSentinel replaces a master while the client's sentinel hears nothing of it.
func CutOffSentinel(t *testing.T, o storeurl.Opener) {
	certs := testserver.NewCertificates(t)
	t.Run("plain", func(t *testing.T) { cutOffSentinel(t, o, nil) })
	t.Run("TLS", func(t *testing.T) { cutOffSentinel(t, o, certs) })
}

func cutOffSentinel(t *testing.T, o storeurl.Opener, certs *testserver.Certificates) {
	t.Parallel()
	s := testserver.StartSentinel(t, testserver.SentinelOptions{Steady: true, Server: testserver.RedisOptions{TLS: certs}})
	url := s.URL()
	if certs != nil {
		url = strings.Replace(url, "redis", "rediss", 1) + "?ca=" + certs.CA + "&cert=" + certs.ClientCert + "&key=" + certs.ClientKey
	}
	b := open(t, o, url)
	connectThroughFirst(t, s, b)
	outlastCutOff(t, b, s.CutOff)

	polltest.RetryIfSlow(t, "the only attempt of a new client", 250*time.Millisecond, func() error {
		b, claim := open(t, o, url), mutex(testserver.Unique())
		connectThroughFirst(t, s, b)
		_, err := retry.ChangeIfDisconnected(t.Context(), func() (driver.Grant, error) { return b.Acquire(patient(t), claim) })
		return err
	})
}

// CutOffCluster replaces a master that has lost its peers, and is the only host in the URL.
func CutOffCluster(t *testing.T, o storeurl.Opener) {
	c := testserver.StartCluster(t, testserver.ClusterOptions{Replicas: 1, Steady: true, Cuttable: true})
	old := c.Master("{a}")
	outlastCutOff(t, open(t, o, "redis+cluster://"+old.Addr), func() *testserver.Redis {
		old.AwaitReplicas(1)
		return c.CutOff(old)
	})
}

// outlastCutOff checks that a holder keeps its lock, and that new locks are on the new master.
func outlastCutOff(t *testing.T, b driver.Backend, cutOff func() (next *testserver.Redis)) {
	t.Helper()
	held, after := mutex("{a}held"), mutex("{a}after")
	held.TTL = time.Hour
	held = take(t, b, held)
	next := cutOff()
	polltest.UntilNil(t, "a renewal", func() error {
		_, err := b.Renew(patient(t), held)
		if errors.Is(err, driver.ErrLost) || driver.Final(err) {
			t.Fatalf("Renew: got %v, want success or a transient error", err)
		}
		return err
	})
	wantLockOn(t, next, b, after)
}

func wantLockOn(t *testing.T, master *testserver.Redis, b driver.Backend, c driver.Claim) {
	t.Helper()
	polltest.UntilNil(t, "a lock", func() error { _, err := b.Acquire(patient(t), c); return err })
	if master.Do("EXISTS", "lock:"+c.Key) != int64(1) {
		t.Errorf("got %q from another server, want it from the master", c.Key)
	}
}

func connectThroughFirst(t *testing.T, s *testserver.Sentinel, b driver.Backend) {
	t.Helper()
	s.ThroughFirst(func() {
		polltest.UntilNil(t, "a connection", func() error { _, err := b.Inspect(patient(t), "k", driver.Query{AllowStale: true}); return err })
	})
}

// SoundMaster checks that NOREPLICAS does not drive a client away from the right master.
func SoundMaster(t *testing.T, o storeurl.Opener) {
	for name, start := range map[string]func(testing.TB) (*testserver.Sentinel, *testserver.Redis){
		"reset sentinels": testserver.StartResetSentinels,
		"leftover sentinel": func(t testing.TB) (*testserver.Sentinel, *testserver.Redis) {
			s, master := testserver.StartLeftoverSentinel(t)
			s.Sentinels[2].Do("ACL", "SETUSER", "default", "-sentinel|replicas") // or the URL is rejected for its two masters
			return s, master
		},
		"narrow ACL": func(t testing.TB) (*testserver.Sentinel, *testserver.Redis) {
			s, master := testserver.StartLeftoverSentinel(t)
			s.Sentinels[0].Do("ACL", "SETUSER", "default", "-sentinel|master")
			s.Sentinels = slices.Delete(s.Sentinels, 1, 2)
			return s, master
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, master := start(t)
			staysOn(t, o, s, master)
		})
	}
}

func staysOn(t *testing.T, o storeurl.Opener, s *testserver.Sentinel, master *testserver.Redis) {
	u, err := storeurl.Parse(s.URL(), o)
	if err != nil {
		t.Fatal(err)
	}
	var asked atomic.Int64 // how often the last sentinel was dialled
	u.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		if address == s.Sentinels[len(s.Sentinels)-1].Addr {
			asked.Add(1)
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	b, err := u.Open()
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	connectThroughFirst(t, s, b)

	master.Do("CONFIG", "SET", "min-replicas-to-write", 9)
	began, before := time.Now(), asked.Load()
	polltest.Until(t, "three votes", func() bool {
		if _, err := b.Acquire(patient(t), mutex("k")); failure.Code(err) != "NOREPLICAS" && !polltest.Unanswered(err) {
			t.Fatalf("Acquire: got %v, want NOREPLICAS", err)
		}
		return asked.Load() >= before+3
	})
	if took := time.Since(began); took < time.Second {
		t.Errorf("got three votes in %v, want at most one a second", took)
	}
	master.Do("CONFIG", "SET", "min-replicas-to-write", 0)
	wantLockOn(t, master, b, mutex("after"))
}
