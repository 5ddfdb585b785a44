package redistest

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/redis"
)

// These are the marker and the roll of the default prefix, on a single server.
const (
	markerKey = "pawl.master:{lock:%AIKK}"
	rollKey   = "pawl.roll:{lock:%AIKK}"
)

// Quarantine tests the default quarantine. open returns a backend with default options for a server.
func Quarantine(t *testing.T, open func(t *testing.T, addr string) driver.Backend) {
	for name, test := range map[string]func(*rollRig){
		"the first try on a new server is granted":      newServer,
		"an empty restart pauses, and tells the holder": emptyRestart,
		"a snapshot that lacks a lock pauses":           staleSnapshot,
		"a crash with an append-only file keeps locks":  loggedCrash,
		"a failover that lacks a lock pauses":           lossyFailover,
		"a flush tells the holder, and pauses nobody":   flush,
		"a flush tells a holder that renews by hand":    flushOfManualLease,
		"a handle is resumed during a pause":            resumeInPause,
		"an idle client signs off, and is no witness":   idleClient,
		"a closed client signs off":                     closedClient,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(&rollRig{t, open})
		})
	}
}

type rollRig struct {
	*testing.T
	open func(t *testing.T, addr string) driver.Backend
}

// client returns a client whose leases last an hour, and so are renewed only every 20 s.
func (r *rollRig) client(addr string) *pawl.Client {
	c, err := pawl.New(r.open(r.T, addr), &pawl.Options{TTL: time.Hour})
	if err != nil {
		r.Fatal(err)
	}
	r.Cleanup(func() { c.Close() })
	return c
}

func (r *rollRig) hold(c *pawl.Client, key string) *pawl.Lease {
	r.Helper()
	ctx, cancel := context.WithTimeout(r.Context(), time.Minute)
	defer cancel()
	lease, err := c.Mutex(key).Acquire(ctx)
	if err != nil {
		r.Fatal(err)
	}
	return lease
}

// marker returns the fields of the marker of s.
func marker(s *testserver.Redis) []string {
	value, _ := s.Do("GET", markerKey).(string)
	return strings.Fields(value)
}

// awaitPause waits until s is in a full pause for one of the reasons, and checks that it refuses a rival.
func (r *rollRig) awaitPause(s *testserver.Redis, reasons ...string) {
	r.Helper()
	polltest.Until(r.T, "the server pauses fully", func() bool {
		m := marker(s)
		return len(m) > 8 && slices.Contains(reasons, m[8])
	})
	rival := r.client(s.Addr).Mutex("job")
	err := polltest.Answer(r.Context(), func() error {
		_, err := rival.TryAcquire(r.Context())
		return err
	})
	if q, ok := errors.AsType[*redis.QuarantineError](err); !ok || q.Left > 41*time.Second {
		r.Fatalf("a rival: got %v, want a pause of at most 41s", err)
	}
}

// awaitLoss waits until the holder of lease is told. A regular renewal would be too late for that.
func (r *rollRig) awaitLoss(lease *pawl.Lease) {
	r.Helper()
	select {
	case <-lease.Context(r.Context()).Done():
	case <-time.After(15 * time.Second):
		r.Fatal("the holder was not told before its next renewal")
	}
}

// paused returns for how long the marker of s says that the server pauses in all.
func paused(s *testserver.Redis) time.Duration {
	m := marker(s)
	born, _ := strconv.ParseInt(m[1], 10, 64)
	until, _ := strconv.ParseInt(m[3], 10, 64)
	return time.Duration(max(0, until-born)) * time.Microsecond
}

func newServer(r *rollRig) {
	s := testserver.StartRedis(r.T, testserver.RedisOptions{Grace: true})
	c := r.client(s.Addr)
	// Only a freeze can use up the three seconds for which a try waits.
	polltest.UntilNil(r.T, "a try has had its time", func() error {
		began := time.Now()
		_, err := c.Mutex("job").TryAcquire(r.Context())
		if err != nil && time.Since(began) < time.Second {
			r.Fatalf("got %v, want the lock", err)
		}
		return err
	})
	if got := paused(s); got != 1500*time.Millisecond {
		r.Errorf("got a pause of %v, want 1.5s", got)
	}
}

func emptyRestart(r *rollRig) {
	s := testserver.StartRedis(r.T, testserver.RedisOptions{})
	lease := r.hold(r.client(s.Addr), "job")
	s.Kill()
	s.Start()
	r.awaitLoss(lease)
	r.awaitPause(s, "lost")

	s.SkipPauses()
	if next := r.hold(r.client(s.Addr), "job"); next.Token().Number <= lease.Token().Number {
		r.Errorf("got the token %v after %v, want a higher one", next.Token(), lease.Token())
	}
}

func staleSnapshot(r *rollRig) {
	s := testserver.StartRedis(r.T, testserver.RedisOptions{})
	earlier := r.client(s.Addr)
	r.hold(earlier, "other")
	earlier.Close()
	s.Do("DEL", rollKey) // in case that its sign-off has timed out
	s.Do("SAVE")

	gone := r.open(r.T, s.Addr)
	claim := driver.Claim{Key: "job", ID: driver.NewIdentity("gone").Next(), Weight: 1, Capacity: 1, TTL: time.Minute / 2}
	if _, err := gone.Acquire(r.Context(), claim); err != nil {
		r.Fatal(err)
	}
	gone.Close()
	s.Kill()
	s.Start()

	if _, err := r.open(r.T, s.Addr).Acquire(r.Context(), claim); !errors.Is(err, driver.ErrRefused) {
		r.Fatalf("got %v, want a refusal", err)
	}
	r.awaitPause(s, "snapshot")
}

func loggedCrash(r *rollRig) {
	s := testserver.StartRedis(r.T, testserver.RedisOptions{Args: []string{"--appendonly", "yes", "--appendfsync", "always"}})
	lease := r.hold(r.client(s.Addr), "job")
	s.Kill()
	s.Start()
	r.hold(r.client(s.Addr), "other")
	if got := paused(s); got != 1500*time.Millisecond || lease.Check(0) != nil {
		r.Errorf("got a pause of %v and the lease's error %v, want 1.5s and none", got, lease.Check(0))
	}
}

// pair starts a master and its replica, behind one address.
func (r *rollRig) pair() (master, replica *testserver.Redis, address *testserver.Proxy) {
	master = testserver.StartRedis(r.T, testserver.RedisOptions{Args: []string{"--repl-diskless-sync-delay", "0"}})
	host, port, _ := strings.Cut(master.Addr, ":")
	replica = testserver.StartRedis(r.T, testserver.RedisOptions{Args: []string{"--replicaof", host, port}})
	return master, replica, testserver.StartProxy(r.T, master.Addr)
}

func lossyFailover(r *rollRig) {
	master, replica, address := r.pair()
	c := r.client(address.Addr)
	kept := r.hold(c, "kept")
	polltest.Until(r.T, "the replica has the lock", func() bool {
		n, _ := replica.Try("EXISTS", "lock:kept")
		return n == int64(1)
	})
	replica.Do("REPLICAOF", "NO", "ONE")
	lease := r.hold(c, "job")
	master.Kill()
	address.Retarget(replica.Addr)

	r.awaitLoss(lease)
	r.awaitPause(replica, "lost", "partition") // the latter after a freeze
	if err := kept.Renew(r.Context()); errors.Is(err, pawl.ErrLost) {
		r.Errorf("the lock that the replica has: got %v, want it kept", err)
	}
}

func flush(r *rollRig) {
	s := testserver.StartRedis(r.T, testserver.RedisOptions{})
	lease := r.hold(r.client(s.Addr), "job")
	s.Do("FLUSHALL")
	r.awaitLoss(lease)
	r.hold(r.client(s.Addr), "job")
	if got := paused(s); got != 0 {
		r.Errorf("got a pause of %v, want none", got)
	}
}

func flushOfManualLease(r *rollRig) {
	s := testserver.StartRedis(r.T, testserver.RedisOptions{})
	lease := r.hold(r.client(s.Addr).With(pawl.Options{RenewEvery: -1}), "job")
	s.Do("FLUSHALL")
	r.awaitLoss(lease)
}

func resumeInPause(r *rollRig) {
	s := testserver.StartRedis(r.T, testserver.RedisOptions{})
	producer := r.client(s.Addr)
	handle, err := r.hold(producer, "job").Detach(r.Context())
	if err != nil {
		r.Fatal(err)
	}
	producer.Close()
	s.Pause(30 * time.Second)
	s.Do("PEXPIRE", "lock:job", 60_000)

	resumed := make(chan error, 1)
	worker := r.client(s.Addr)
	go func() {
		_, err := worker.Resume(r.Context(), handle)
		resumed <- err
	}()
	polltest.Until(r.T, "the waiting worker has renewed the lock", func() bool { return s.Do("PTTL", "lock:job").(int64) > 60_000 })
	s.SkipPauses()
	if err := <-resumed; err != nil {
		r.Errorf("got %v, want the lease after the pause", err)
	}
}

func idleClient(r *rollRig) {
	s := testserver.StartRedis(r.T, testserver.RedisOptions{})
	c := r.client(s.Addr)
	if err := r.hold(c, "job").Release(r.Context()); err != nil {
		r.Fatal(err)
	}
	polltest.Until(r.T, "the client has signed off", func() bool { return s.Do("EXISTS", rollKey) == int64(0) })
	s.Do("CONFIG", "RESETSTAT")
	time.Sleep(time.Second)
	if stats := s.Do("INFO", "commandstats").(string); strings.Contains(stats, "eval") {
		r.Errorf("an idle client has sent scripts:\n%s", stats)
	}

	s.Kill()
	s.Start()
	r.hold(c, "job")
	if got := paused(s); got != 1500*time.Millisecond {
		r.Errorf("got a pause of %v, want 1.5s", got)
	}
}

func closedClient(r *rollRig) {
	s := testserver.StartRedis(r.T, testserver.RedisOptions{})
	polltest.Until(r.T, "a sign-off is not cut short by a freeze", func() bool {
		s.Do("DEL", rollKey)
		c := r.client(s.Addr)
		r.hold(c, testserver.Unique())
		began := time.Now()
		c.Close()
		signedOff := s.Do("EXISTS", rollKey) == int64(0)
		if !signedOff && time.Since(began) < time.Second {
			r.Fatal("the client is still on the roll after Close")
		}
		return signedOff
	})
}
