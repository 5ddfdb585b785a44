package etcd

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/pawlock/pawl/driver"
)

func TestAFreeLockTakesFewRequests(t *testing.T) {
	r := newRig(t)
	for i, step := range []struct {
		pause time.Duration
		waits bool
		want  []string
	}{
		{0, true, []string{"Status", "LeaseGrant", "Txn", "Txn", "LeaseRevoke"}},
		{0, true, []string{"LeaseGrant", "Txn", "Txn"}},
		{0, true, []string{"Txn", "Txn"}},
		{0, false, []string{"Txn", "Txn"}},
		{time.Second, false, []string{"Txn", "LeaseGrant", "Txn", "Txn", "LeaseRevoke"}},
		{0, false, []string{"LeaseGrant", "Txn", "Txn"}},
		{0, false, []string{"Txn", "Txn"}},
	} {
		r.pass(step.pause, step.pause)
		c := r.claim("k")
		c.Queue, r.sent = step.waits, nil
		r.release(r.take(c))
		if !slices.Equal(r.sent, step.want) {
			t.Errorf("lock %d and its release: got %v, want %v", i, r.sent, step.want)
		}
	}
}

func TestASpareLastsAsLongAsItsGrantSays(t *testing.T) {
	r := newRig(t)
	first := r.warm()
	for age := time.Duration(0); age < spareTime; age += 200 * time.Millisecond {
		c := r.take(r.claim("k"))
		left := r.lasts(c) - age
		if c.Grant.Ref != first.Grant.Ref || c.Grant.TTL < c.TTL || c.Grant.TTL > left || left > c.TTL+time.Second {
			t.Errorf("at the age of %v: got %+v on a lease with %v left, want the spare, and %v to a second more", age, c.Grant, left, c.TTL)
		}
		r.release(c)
		r.pass(200*time.Millisecond, 200*time.Millisecond)
	}
	r.warm()
	long := r.claim("k")
	long.TTL = time.Hour
	if got := r.lasts(r.take(long)); got < long.TTL {
		t.Errorf("a claim for %v has a lease of %v", long.TTL, got)
	}
}

func TestARenewalTakesNothingFromTheGrantOfASpare(t *testing.T) {
	r := newRig(t)
	r.warm()
	c := r.take(r.claim("k"))
	promised := c.Grant.TTL
	var err error
	if c.Grant, err = r.backend.Renew(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	if got := r.lasts(c); got < promised {
		t.Errorf("got a lease of %v right after a grant of %v", got, promised)
	}
}

func TestAnOldSpareIsNotLent(t *testing.T) {
	r := newRig(t)
	const step = 500 * time.Millisecond
	for name, d := range map[string][2]time.Duration{"time passes": {step, step}, "the machine sleeps": {0, step}, "the clock is set back": {step, 0}} {
		r.spares.drain()
		first := r.warm()
		r.pass(d[0], d[1])
		r.warm()
		r.pass(d[0], d[1])
		if c := r.release(r.take(r.claim("k"))); c.Grant.Ref == first.Grant.Ref {
			t.Errorf("%s: a spare was lent at the age of a second", name)
		}
	}
}

func TestHoldersOfASpareDoNotShareTheirFate(t *testing.T) {
	r := newRig(t)
	before := r.warm()
	c, beside := r.take(r.claim("k")), r.take(r.claim("beside"))
	if c.Grant.Ref != before.Grant.Ref || beside.Grant.Ref == c.Grant.Ref {
		t.Fatalf("leases: got %s and %s, want %s and another", c.Grant.Ref, beside.Grant.Ref, before.Grant.Ref)
	}
	for _, b := range []driver.Backend{r.backend, r.other()} {
		_, renewed := b.Renew(t.Context(), before)
		for _, err := range []error{renewed, b.Release(t.Context(), before), b.Revoke(t.Context(), "k", before.ID, driver.Notice{Force: true})} {
			if !errors.Is(err, driver.ErrLost) {
				t.Errorf("a request for the claim that was released: got %v, want ErrLost", err)
			}
		}
	}
	if r.holds(before) || !r.holds(c) {
		t.Errorf("Held: got %v for the earlier claim and %v for the holder", r.holds(before), r.holds(c))
	}
}

func TestALatePutOnASpareDoesNothing(t *testing.T) {
	r := newRig(t)
	r.warm()
	var late func() error
	r.onWrite(0, func(send func() error) error {
		late = send
		return errBroken
	})
	c := r.claim("k")
	if _, err := r.Acquire(t.Context(), c); !errors.Is(err, errBroken) || errors.Is(err, driver.ErrRefused) {
		t.Fatalf("Acquire: got %v, want an unknown outcome", err)
	}
	if err := late(); r.holds(c) {
		t.Errorf("the late put: got %v and a hold, want none", err)
	}
}

// The way to the server is stalled for longer than Acquire waits. Then all that is still open arrives.
func TestALatePutOnASpareIsTakenBackAfterALongStall(t *testing.T) {
	r := newRig(t)
	r.warm()
	stall, revoked := make(chan struct{}), make(chan error, 1)
	var late func() error
	r.tidyTime = time.Millisecond
	r.intercept(func(ctx context.Context, req, _ any, send func() error) error {
		if writes(req) {
			late = send
			return errors.New("no answer")
		}
		if _, ok := req.(*pb.LeaseRevokeRequest); !ok {
			return send()
		}
		select {
		case <-stall:
		case <-ctx.Done():
		}
		err := ctx.Err()
		if err == nil {
			err = send()
		}
		revoked <- err
		return err
	})
	c := r.claim("k")
	if _, err := r.Acquire(t.Context(), c); err == nil {
		t.Fatal("Acquire: got a grant, want an unknown outcome")
	}
	if err := late(); err != nil || !r.holds(c) {
		t.Fatalf("the late put: got %v, want that it comes first", err)
	}
	close(stall)
	if err := <-revoked; err != nil || r.holds(c) {
		t.Errorf("the revocation: got %v, want that it ends the claim", err)
	}
}

// A withdrawal is about to revoke the spare of a put, when the grant comes, and is released.
func TestASpareThatIsBeingRevokedIsNotLent(t *testing.T) {
	r := newRig(t)
	r.warm()
	c := r.claim("withdrawn")
	var doomed *spare
	r.onWrite(0, func(send func() error) error {
		doomed = r.spares.unanswered(leaseID(c.Key, c.ID))
		return send()
	})
	r.release(r.take(c))
	next := r.take(r.claim("k"))
	if err := r.revoke(t.Context(), doomed.lease); err != nil || !r.holds(next) {
		t.Errorf("the revocation has ended the hold of another claim, or failed: %v", err)
	}
}

func TestSparesEndWhenNobodyNeedsThem(t *testing.T) {
	r := newRig(t)
	r.warm()
	holder := r.take(r.claim("held"))
	idle := r.warm()
	for _, ring := range r.timers {
		ring()
	}
	if r.lasts(idle) != 0 || !r.holds(holder) {
		t.Errorf("after their time: the idle spare lasts %v, want 0; the holder holds: %v", r.lasts(idle), r.holds(holder))
	}
	if r.lasts(r.release(holder)) != 0 {
		t.Error("an old spare outlives its last holder")
	}
	idle = r.warm()
	if err := r.Close(); err != nil || r.lasts(idle) != 0 {
		t.Errorf("Close: got %v, and a spare of %v, want none", err, r.lasts(idle))
	}
}

// A renewal revokes the spare that it has left, so no later claim may get that.
func TestASpareThatARenewalLeftIsNotLent(t *testing.T) {
	r := newRig(t)
	r.warm()
	c := r.take(r.claim("k"))
	var err error
	if c.Grant, err = r.Renew(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	if left, idle := r.lasts(r.release(c)), r.spares.drain(); left != 0 || len(idle) > 0 {
		t.Errorf("got a lease of %v and %d idle spares, want none", left, len(idle))
	}
}

// Only a client that finds its keys free pays for a spare, because a refusal wastes it.
func TestAWaiterWastesOneSpareAtMost(t *testing.T) {
	r := newRig(t)
	o := r.other()
	r.warm()
	for round := range 3 {
		holder := o.take(o.claim("k"))
		r.settle()
		r.sent = nil
		c := r.refuse(r.claim("k"), 1)
		if wasted := slices.Contains(r.sent, "LeaseRevoke"); wasted != (round == 0) {
			t.Errorf("round %d: got %v, want a revocation in the first round only", round, r.sent)
		}
		o.release(holder)
		r.release(r.take(c))
	}
}
