package kubeconfig_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
)

// kube-scheduler serves as a real program that uses client-go's leader election.
func TestPawlAndClientGoTakeTurns(t *testing.T) {
	t.Parallel()
	k := testserver.SharedKubernetes(t)
	ns := k.Namespace()
	b, c := admin(t, k, ns), mutex("leader")
	c.ID = driver.NewIdentity("web-1").Next()
	c = acquire(t, b, c)
	if out := k.Kubectl("", "-n", ns, "get", "lease"); !strings.Contains(out, "leader   web-1/") {
		t.Errorf("kubectl shows %q, want the holder", out)
	}
	patient := []string{"--leader-elect-lease-duration=1h", "--leader-elect-renew-deadline=50m", "--leader-elect-retry-period=200ms"}
	rival := k.StartScheduler(ns, "leader", patient...)
	polltest.Until(t, "the scheduler campaigns", rival.Campaigns)

	// The holder renews for the last time, and dies.
	c.TTL = 3 * time.Second
	sent := time.Now()
	_, err := b.Renew(t.Context(), c)
	must(t, err)
	polltest.Until(t, "the scheduler leads", rival.Led)
	if got := time.Since(sent); got < c.TTL {
		t.Errorf("the scheduler leads %v after a renewal for %v", got, c.TTL)
	}
	if _, err := b.Renew(t.Context(), c); !errors.Is(err, driver.ErrLost) {
		t.Errorf("Renew: got %v, want ErrLost", err)
	}

	ctx, _ := polltest.WhileMoving(t)
	waiter, granted := client(t, admin(t, k, ns), nil), make(chan uint64, 1)
	go func() {
		defer close(granted)
		if lease, err := waiter.Mutex("leader").Acquire(ctx); err == nil {
			granted <- lease.Token().Number
		}
	}()
	polltest.Until(t, "pawl waits", func() bool {
		s, err := b.Inspect(ctx, "leader", driver.Query{Limit: 2, AllowStale: true})
		return err == nil && s.Waiting == 1
	})
	_, err = admin(t, k, ns).Acquire(ctx, mutex("leader"))
	if held, ok := errors.AsType[*driver.HeldError](err); !ok || !held.Holder.Foreign || len(granted) > 0 {
		t.Fatalf("while the scheduler leads: got %v and %d grants, want a foreign holder", err, len(granted))
	}
	rival.Interrupt()
	if token := <-granted; token <= c.Grant.Token {
		t.Errorf("after the scheduler's release: got the token %d, want one above %d", token, c.Grant.Token)
	}
}

// The API server records the time of each renewal. From that time, a new process can tell a live
// client-go leader from a dead one.
func TestANewProcessWaitsForClientGoOnlyWhileItLives(t *testing.T) {
	t.Parallel()
	k := testserver.SharedKubernetes(t)
	ns := k.Namespace()
	k.Do("POST", leasePath(ns, ""), `{"metadata":{"name":"leader"},"spec":{"leaseTransitions":0}}`) // the server records no times for a Lease with an empty spec
	var sent time.Time
	try := func() error {
		_, err := admin(t, k, ns).Acquire(t.Context(), mutex("leader"))
		if err == nil && time.Since(sent) < 2*time.Second {
			t.Fatalf("got the lock %v after a renewal for 2s", time.Since(sent))
		}
		return err
	}
	for began := time.Now(); time.Since(began) < 6*time.Second; time.Sleep(500 * time.Millisecond) {
		sent = time.Now()
		k.Do("PATCH", leasePath(ns, "leader"), `{"spec":{"holderIdentity":"slow","leaseDurationSeconds":2,"renewTime":"`+
			sent.Add(-time.Hour).UTC().Format("2006-01-02T15:04:05.000000Z")+`"}}`)
		if try() == nil {
			return // the test was paused until the lease expired
		}
	}
	polltest.UntilNil(t, "the end of the dead leader", try)
}
