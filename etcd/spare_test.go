package etcd

import (
	"context"
	"errors"
	"path"
	"slices"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testserver"
)

// A rig is a backend whose spares age only when the test says so. One goroutine uses it.
type rig struct {
	*backend
	t       *testing.T
	ids     *driver.Identity
	clock   instant
	timers  []func()
	sent    []string
	sending sync.Mutex                    // old leases are revoked in the background
	onTxn   func(send func() error) error // stands in for the next transaction

	onRevoke func(ctx context.Context, send func() error) error // stands in for each revocation; set it before the request
}

func newRig(t *testing.T) *rig {
	t.Parallel()
	r := &rig{t: t, ids: driver.NewIdentity("t"), clock: readClocks()}
	server := testserver.StartEtcd(t, testserver.EtcdOptions{})[0]
	r.backend = New(dialWith(t, server.Addr, grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			r.sending.Lock()
			r.sent = append(r.sent, path.Base(method))
			r.sending.Unlock()
			send := func() error { return invoke(context.WithoutCancel(ctx), method, req, reply, cc, opts...) }
			if _, ok := req.(*pb.TxnRequest); ok && r.onTxn != nil {
				hook := r.onTxn
				r.onTxn = nil
				return hook(send)
			}
			if _, ok := req.(*pb.LeaseRevokeRequest); ok && r.onRevoke != nil {
				return r.onRevoke(ctx, send)
			}
			return send()
		})), nil).(*backend)
	r.share = never
	r.spares.now = func() instant { return r.clock }
	r.spares.after = func(_ time.Duration, f func()) *time.Timer {
		r.timers = append(r.timers, f)
		return nil
	}
	return r
}

// never keeps a backend from repeating a request, however busy the machine is.
func never(context.Context, int) time.Duration { return time.Hour }

func (r *rig) pass(monotonic, wall time.Duration) {
	r.clock = instant{r.clock.monotonic.Add(monotonic), r.clock.wall.Add(wall)}
}

func (r *rig) claim(key string) driver.Claim {
	return driver.Claim{Key: key, ID: r.ids.Next(), Weight: 1, Capacity: 1, TTL: 10 * time.Minute, Queue: true}
}

func (r *rig) take(c driver.Claim) driver.Claim {
	r.t.Helper()
	var err error
	if c.Grant, err = r.Acquire(r.t.Context(), c); err != nil {
		r.t.Fatal(err)
	}
	return c
}

func (r *rig) release(c driver.Claim) driver.Claim {
	r.t.Helper()
	if err := r.Release(r.t.Context(), c); err != nil {
		r.t.Fatal(err)
	}
	return c
}

// warm leaves an idle spare, and returns the claim that had it.
func (r *rig) warm() driver.Claim {
	r.release(r.take(r.claim("k")))
	return r.release(r.take(r.claim("k")))
}

func (r *rig) holds(c driver.Claim) bool {
	r.t.Helper()
	resp, err := r.client.Txn(r.t.Context()).If(Held(c.Key, c.ID, nil)).Commit()
	if err != nil {
		r.t.Fatal(err)
	}
	return resp.Succeeded
}

// lasts returns the TTL with which the server made the lease of c, 0 if that has ended.
func (r *rig) lasts(c driver.Claim) time.Duration {
	r.t.Helper()
	resp, err := r.client.TimeToLive(r.t.Context(), parseRef(c.Grant.Ref).lease)
	if err != nil {
		r.t.Fatal(err)
	}
	return time.Duration(resp.GrantedTTL) * time.Second
}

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
	for _, b := range []driver.Backend{r.backend, New(r.client, nil)} {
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
	broken := errors.New("the connection broke")
	r.onTxn = func(send func() error) error {
		late = send
		return broken
	}
	c := r.claim("k")
	if _, err := r.Acquire(t.Context(), c); !errors.Is(err, broken) || errors.Is(err, driver.ErrRefused) {
		t.Fatalf("Acquire: got %v, want an unknown outcome", err)
	}
	if err := late(); err == nil || r.holds(c) {
		t.Errorf("the late put: got %v, want that it fails", err)
	}
}

// The way to the server is stalled for longer than Acquire waits. Then all that is still open arrives.
func TestALatePutOnASpareIsTakenBackAfterALongStall(t *testing.T) {
	r := newRig(t)
	r.warm()
	stall, revoked := make(chan struct{}), make(chan error, 1)
	var late func() error
	r.onTxn = func(send func() error) error {
		late = send
		return errors.New("no answer")
	}
	r.onRevoke = func(ctx context.Context, send func() error) error {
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
	}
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

// A withdrawal is about to revoke the spare of a put, when the answer says that the key is taken.
func TestASpareThatIsBeingRevokedIsNotLent(t *testing.T) {
	r := newRig(t)
	r.take(r.claim("taken"))
	r.warm()
	c := r.claim("taken")
	var doomed *spare
	r.onTxn = func(send func() error) error {
		doomed = r.spares.unanswered(leaseID(c.Key, c.ID))
		return send()
	}
	if _, err := r.Acquire(t.Context(), c); !errors.Is(err, driver.ErrHeld) {
		t.Fatalf("Acquire: got %v, want ErrHeld", err)
	}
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
