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
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/storeurl"
)

// ConfirmedMaster checks that a Sentinel master's grants count only while its replicas or a majority
// of the sentinels confirm it. No server has min-replicas-to-write.
func ConfirmedMaster(t *testing.T, o storeurl.Opener) {
	for name, play := range map[string]func(*testing.T, storeurl.Opener, *testserver.Sentinel){
		"a minority does not confirm":   minorityDoesNotConfirm,
		"outages stop no lock":          outagesStopNoLock,
		"the client leaves a stale one": leavesUnconfirmedMaster,
		"the error names permissions":   namesSentinelPermissions,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			play(t, o, testserver.StartSentinel(t, testserver.SentinelOptions{Steady: true}))
		})
	}
}

// evidenceTime is longer than a confirmation lasts.
const evidenceTime = 2100 * time.Millisecond

// The master keeps one of two replicas, and one of three sentinels.
func minorityDoesNotConfirm(t *testing.T, o storeurl.Opener, s *testserver.Sentinel) {
	b := open(t, o, s.URL())
	held := holdLong(t, b)
	s.Servers[2].Kill()
	s.Sentinels[1].Kill()
	s.Sentinels[2].Kill()
	time.Sleep(4*time.Second + evidenceTime)

	_, err := b.Renew(patient(t), held)
	wantDoubt(t, "Renew", err)
	_, err = b.Acquire(patient(t), mutex("other"))
	wantDoubt(t, "Acquire", err)

	s.Sentinels[0].Kill()
	s.Sentinels[0].Start() // it dates its peers' last hellos at its start
	_, err = b.Renew(patient(t), held)
	wantDoubt(t, "Renew after the sentinel's restart", err)

	s.Sentinels[1].Start()
	wantRenewal(t, "with a majority of the sentinels", b, held)
}

func outagesStopNoLock(t *testing.T, o storeurl.Opener, s *testserver.Sentinel) {
	u, err := storeurl.Parse("redis+sentinel://"+s.Sentinels[0].Addr+"/"+s.Name, o)
	if err != nil {
		t.Fatal(err)
	}
	var unreachable atomic.Pointer[[]string]
	unreachable.Store(new([]string))
	u.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		if slices.Contains(*unreachable.Load(), address) {
			return nil, &net.OpError{Op: "dial", Net: network, Err: errors.New("unreachable")}
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}
	b, err := u.Open()
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	held := holdLong(t, b)

	unreachable.Store(new(s.Addrs()))
	time.Sleep(evidenceTime)
	wantRenewal(t, "without any sentinel", b, held)

	unreachable.Store(new(s.Addrs()[:1]))
	s.Servers[1].Kill()
	time.Sleep(evidenceTime)
	wantRenewal(t, "without a replica, and without the URL's only sentinel", b, held)
}

// The client's sentinel has missed a failover, and its master still accepts writes.
func leavesUnconfirmedMaster(t *testing.T, o storeurl.Opener, s *testserver.Sentinel) {
	b := open(t, o, s.URL())
	connectThroughFirst(t, s, b)
	holdLong(t, b)
	next := s.CutOff()
	s.Servers[0].Do("CONFIG", "SET", "min-replicas-to-write", 0)
	time.Sleep(4*time.Second + evidenceTime)
	wantLockOn(t, next, b, mutex("after"))
}

func namesSentinelPermissions(t *testing.T, o storeurl.Opener, s *testserver.Sentinel) {
	b := open(t, o, s.URL())
	held := holdLong(t, b)
	for _, r := range s.Sentinels {
		r.Do("ACL", "SETUSER", "default", "-sentinel|sentinels", "-sentinel|replicas")
	}
	s.Servers[1].Kill()
	time.Sleep(evidenceTime)
	polltest.Until(t, "an error that names the permission", func() bool {
		_, err := b.Renew(patient(t), held)
		wantDoubt(t, "Renew", err)
		return strings.Contains(err.Error(), "+sentinel|sentinels")
	})
}

func holdLong(t *testing.T, b driver.Backend) driver.Claim {
	t.Helper()
	c := mutex("held")
	c.TTL = time.Hour
	polltest.UntilNil(t, "the first lock", func() (err error) {
		c.Grant, err = b.Acquire(patient(t), c)
		return err
	})
	return c
}

func wantRenewal(t *testing.T, when string, b driver.Backend, c driver.Claim) {
	t.Helper()
	polltest.UntilNil(t, "a renewal "+when, func() error { _, err := b.Renew(patient(t), c); return err })
}

// wantDoubt wants an unknown outcome, so that the caller withdraws a claim, and keeps a lease's deadline.
func wantDoubt(t *testing.T, op string, err error) {
	t.Helper()
	switch {
	case err == nil:
		t.Fatalf("%s: got a grant, want an error", op)
	case polltest.Unanswered(err):
	case !strings.Contains(err.Error(), "may have been replaced"), driver.Final(err), errors.Is(err, driver.ErrRefused):
		t.Fatalf("%s: got %v, want an unknown outcome that doubts the master", op, err)
	}
}
