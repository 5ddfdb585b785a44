package goredis_test

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/driver/drivertest"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	adapter "github.com/pawlock/pawl/redis/goredis"
)

func newSentinelClient(t testing.TB, s *testserver.Sentinel) *client {
	rdb := goredis.NewFailoverClient(&goredis.FailoverOptions{MasterName: s.Name, SentinelAddrs: s.Addrs(), ContextTimeoutEnabled: true})
	b := &client{Backend: adapter.New(rdb), rdb: rdb, ids: driver.NewIdentity("host:1")}
	t.Cleanup(func() {
		b.Close()
		rdb.Close()
	})
	return b
}

func TestConformanceThroughSentinel(t *testing.T) {
	t.Parallel()
	s := testserver.StartSentinel(t, testserver.SentinelOptions{Replicas: 1, Sentinels: 1, Steady: true})
	drivertest.Run(t, drivertest.Harness{
		New: func(t *testing.T) drivertest.Store {
			return drivertest.Store{Connect: func() driver.Backend { return newSentinelClient(t, s) }}
		},
	})
}

// A master dies after a grant that reached no replica. The old holder must learn of the loss, and the
// waiter must get the lock with a higher token.
func TestAFailoverThatLosesALockTellsItsHolder(t *testing.T) {
	t.Parallel()
	s := testserver.StartSentinel(t, testserver.SentinelOptions{Steady: true})
	holder, other := newSentinelClient(t, s), newSentinelClient(t, s)
	lost := make(chan error, 1)
	locks, err := pawl.New(holder.Backend, &pawl.Options{TTL: time.Minute, RenewEvery: 100 * time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}
	defer locks.Close()
	warm := other.must(t, other.mutex("warm")) // connects, and learns the server's clock
	other.release(t, warm)

	master := s.Servers[0]
	for _, r := range s.Servers[1:] {
		r.Stop()
	}
	master.Do("CLIENT", "KILL", "TYPE", "replica") // otherwise the replicas would receive the buffered writes when they resume
	lease, err := locks.Mutex("k").Acquire(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	waiting := other.wait(t, other.mutex("k"))
	other.awaitLine(t, "k", 1)
	go func() {
		<-lease.Context(t.Context()).Done()
		lost <- context.Cause(lease.Context(t.Context()))
	}()
	master.Kill()
	for _, r := range s.Servers[1:] {
		r.Continue()
	}
	// Fail over by hand, because automatic failover would also treat a slow master as dead, and lose
	// more locks.
	s.Sentinels[0].Do("SENTINEL", "SET", s.Name, "failover-timeout", patience.Milliseconds())
	polltest.Until(t, "the failover begins", func() bool { _, err := s.Sentinels[0].Try("SENTINEL", "FAILOVER", s.Name); return err == nil })
	promoted := s.Master(master)

	err = <-lost // reported by the next renewal; an expired TTL would give a different reason
	if le, ok := errors.AsType[*pawl.LostError](err); !ok || le.Reason != driver.Deleted {
		t.Errorf("what the old holder is told: got %v, want that the lock was deleted, before a rival has it", err)
	}
	promoted.SkipPauses()
	a := granted(t, waiting)
	if a.claim.Grant.Token <= lease.Token().Number {
		t.Errorf("token after the failover: got %d, want more than %d of the one that was lost", a.claim.Grant.Token, lease.Token().Number)
	}
	// Wake-ups must come from the new master too.
	third := other.wait(t, other.mutex("k"))
	other.awaitLine(t, "k", 1)
	polltest.Until(t, "it listens at the new master", func() bool {
		return len(promoted.Do("PUBSUB", "CHANNELS", "pawl:wake:*").([]any)) == 1
	})
	other.release(t, a.claim)
	other.release(t, granted(t, third).claim)
}

// A server that becomes a replica while clients are connected replies READONLY. Nothing is granted,
// and a held lock is neither renewed nor reported as lost.
func TestAServerThatIsNoMasterAnyMoreRefuses(t *testing.T) {
	other := testserver.StartRedis(t, testserver.RedisOptions{Args: []string{"--repl-diskless-sync-delay", "0"}})
	s := testserver.StartRedis(t, testserver.RedisOptions{})
	c := newClient(t, s.Addr)
	held := c.must(t, c.mutex("k"))
	host, port, _ := net.SplitHostPort(other.Addr)
	s.Do("REPLICAOF", host, port)
	refused := func(when string) {
		t.Helper()
		_, errRenew := c.Renew(t.Context(), held)
		_, errAcquire := c.Acquire(t.Context(), c.mutex("free"))
		for _, err := range []error{errRenew, errAcquire, c.Release(t.Context(), held)} {
			if !errors.Is(err, driver.ErrRefused) || errors.Is(err, driver.ErrLost) || errors.Is(err, driver.ErrHeld) {
				t.Errorf("%s: got %v, want ErrRefused alone", when, err)
			}
		}
	}
	refused("on a replica")
	polltest.Until(t, "it has what its master has, nothing", func() bool { return s.Do("DBSIZE") == int64(0) })
	refused("on a replica in sync") // a key that is missing on a replica does not prove a loss
	s.Do("CONFIG", "SET", "replica-serve-stale-data", "no")
	other.Kill()
	polltest.Until(t, "its master is down", func() bool { _, err := s.Try("GET", "k"); return err != nil })
	refused("on a replica whose master is down")

	s.Do("REPLICAOF", "NO", "ONE")
	if _, err := c.Renew(t.Context(), held); !errors.Is(err, driver.ErrLost) {
		t.Errorf("Renew at a master that has not the key: got %v, want ErrLost", err)
	}
	s.SkipPauses()
	if next := c.acquireSoon(t, "k"); next.Grant.Token <= held.Grant.Token {
		t.Errorf("next token: got %d, want more than %d", next.Grant.Token, held.Grant.Token)
	}
}
