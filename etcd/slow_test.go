package etcd

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testserver"
)

// intercepted returns a backend whose answers pass through f.
func intercepted(t *testing.T, addr string, f func(ctx context.Context, reply any) error, more ...grpc.DialOption) *backend {
	hook := func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		err := invoke(ctx, method, req, reply, cc, opts...)
		if lost := f(ctx, reply); lost != nil {
			return lost
		}
		return err
	}
	return New(dialWith(t, addr, append(more, grpc.WithChainUnaryInterceptor(hook))...), nil).(*backend)
}

// Each answer takes longer than the backend waits before it asks another member.
func TestASlowAnswerCounts(t *testing.T) {
	t.Parallel()
	b := intercepted(t, testserver.StartEtcd(t, testserver.EtcdOptions{})[0].Addr, func(ctx context.Context, _ any) error {
		pause(ctx, 150*time.Millisecond)
		return ctx.Err()
	})
	b.share = func(context.Context, int) time.Duration { return 100 * time.Millisecond }
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	c := driver.Claim{Key: "k", ID: "slow", Weight: 2, Capacity: 2, TTL: time.Minute}
	var err error
	if c.Grant, err = b.Acquire(ctx, c); err != nil {
		t.Fatalf("Acquire: %v", err)
	}
	if c.Grant, err = b.Renew(ctx, c); err != nil {
		t.Fatalf("Renew: %v", err)
	}
	c.Weight, c.Downgrade = 1, true
	if c.Grant, err = b.Acquire(ctx, c); err != nil {
		t.Fatalf("downgrade: %v", err)
	}
	if err := b.Release(ctx, c); err != nil {
		t.Errorf("Release: %v", err)
	}
}

func TestRenewalsThatOverlap(t *testing.T) {
	r := newRig(t)
	must := func(g driver.Grant, err error) driver.Grant {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return g
	}
	// A renewal overtakes a downgrade, which then needs no lease of its own.
	c := r.claim("k")
	c.Weight, c.Capacity = 2, 2
	c = r.take(c)
	var later driver.Grant
	r.onTxn = func(send func() error) error {
		err := send()
		later = must(r.Renew(t.Context(), c))
		return err
	}
	c.Weight, c.Downgrade = 1, true
	if c.Grant = must(r.Acquire(t.Context(), c)); c.Grant.Ref != later.Ref {
		t.Errorf("the downgrade: got the lease %s, want that of the renewal, %s", c.Grant.Ref, later.Ref)
	}
	beside := r.claim("k")
	beside.Capacity = 2
	r.take(beside)
	if c.Grant = must(r.Renew(t.Context(), c)); c.Grant.Ref == later.Ref {
		t.Error("a renewal has kept a lease that is older than the call")
	}

	// Another process renews after the early lease was made, and before the line is read.
	slow := &renewal{backend: r.backend, claim: c, number: r.renewals.Add(1)}
	early, err := slow.newLease(t.Context())
	must(later, err)
	slow.early = early
	must(New(r.client, nil).Renew(t.Context(), c))
	l, err := r.read(t.Context(), c.Key, c.ID)
	must(later, err)
	if parseRef(must(slow.try(t.Context(), l)).Ref).lease == early.id {
		t.Error("the claim has moved to a lease that ends sooner")
	}
}

// These releases can't be installed here, so a real server answers with their numbers.
func TestAnUnsafeReleaseIsRefused(t *testing.T) {
	t.Parallel()
	addr := testserver.StartEtcd(t, testserver.EtcdOptions{})[0].Addr
	for version, want := range map[string]error{
		"3.2.26": driver.ErrUnsupported, "3.5.0": driver.ErrUnsupported, "3.5.2": driver.ErrUnsupported,
		"3.5.3": nil, "3.5.23": nil, "4.0.0": nil, "nightly": nil,
	} {
		var wrote atomic.Bool
		b := intercepted(t, addr, func(_ context.Context, reply any) error {
			if status, ok := reply.(*pb.StatusResponse); ok {
				status.Version = version
			} else {
				wrote.Store(true)
			}
			return nil
		})
		_, err := b.Acquire(t.Context(), driver.Claim{Key: version, ID: "id", Weight: 1, Capacity: 1, TTL: time.Minute})
		if !errors.Is(err, want) || err != nil && (wrote.Load() || !strings.Contains(err.Error(), version)) {
			t.Errorf("%s: got %v, want %v; a refusal names the release, and writes nothing", version, err, want)
		}
	}
}
