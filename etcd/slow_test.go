package etcd

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/workers"
)

// Each response takes longer than the backend waits before it resends the request to another member.
func TestAResponseSlowerThanTheHedgeDelayIsAccepted(t *testing.T) {
	b := newRig(t)
	b.intercept(func(ctx context.Context, _, _ any, send func() error) error {
		err := send()
		workers.Sleep(ctx, 150*time.Millisecond)
		return cmp.Or(ctx.Err(), err)
	})
	b.hedgeDelay = func(context.Context, int) time.Duration { return 100 * time.Millisecond }
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	c := driver.Claim{Key: "k", ID: "slow", Weight: 2, Capacity: 2, TTL: time.Hour}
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

// Another process renews after this renewal has created its new etcd lease, but before it reads the
// claim.
func TestARenewalNeverMovesToAnOlderLease(t *testing.T) {
	r := newRig(t)
	c := r.take(r.claim("k"))
	early, ttl, granted := r.createLease(t.Context(), 0, seconds(c.TTL))
	_, renewed := r.other().Renew(t.Context(), c)
	l, err := r.read(t.Context(), c.Key, c.ID)
	if err := errors.Join(granted, renewed, err); err != nil {
		t.Fatal(err)
	}
	slow := &renewal{backend: r.backend, claim: c, early: early, ttl: ttl}
	if g, err := slow.try(t.Context(), l); err != nil || parseRef(g.Ref).lease == early {
		t.Errorf("got %+v, %v, want another lease than %x", g, err, early)
	}
}

// These etcd releases can't be installed here, so the test rewrites the version that a real server
// reports.
func TestAnUnsafeReleaseIsRefused(t *testing.T) {
	r := newRig(t)
	for version, want := range map[string]error{
		"3.2.26": driver.ErrUnsupported, "3.5.0": driver.ErrUnsupported, "3.5.2": driver.ErrUnsupported,
		"3.5.3": nil, "3.5.23": nil, "4.0.0": nil, "nightly": nil,
	} {
		var wrote atomic.Bool
		b := r.other()
		b.intercept(func(_ context.Context, _, reply any, send func() error) error {
			err := send()
			if status, ok := reply.(*pb.StatusResponse); ok {
				status.Version = version
			} else {
				wrote.Store(true)
			}
			return err
		})
		_, err := b.Acquire(t.Context(), driver.Claim{Key: version, ID: "id", Weight: 1, Capacity: 1, TTL: time.Minute})
		if !errors.Is(err, want) || err != nil && (wrote.Load() || !strings.Contains(err.Error(), version)) {
			t.Errorf("%s: got %v, want %v; a refusal names the release, and writes nothing", version, err, want)
		}
	}
}
