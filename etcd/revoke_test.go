package etcd

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/workers"
)

// Three operators force the same holder out, with identical notices and timestamps. One must succeed,
// and the others must get ErrLost.
func TestOnlyOneOfSeveralIdenticalForcedReleasesSucceeds(t *testing.T) {
	r := newRig(t)
	c := r.take(r.claim("k"))
	outcomes := make(chan error, 3)
	for range cap(outcomes) {
		go func() {
			force := revocation{backend: r.backend, key: c.Key, notice: notice{ID: c.ID, Force: true, By: "ops", At: 1}}
			outcomes <- force.run(t.Context())
		}()
	}
	done := 0
	for range cap(outcomes) {
		if err := <-outcomes; err == nil {
			done++
		} else if !errors.Is(err, driver.ErrLost) {
			t.Errorf("Revoke: got %v, want nil or ErrLost", err)
		}
	}
	if done != 1 {
		t.Errorf("%d forced one holder: got %d successes, want 1", cap(outcomes), done)
	}
}

// A forced release takes effect, but its response is lost. The caller must get success, not ErrLost as
// if someone else had done it.
func TestForcingWithoutAnAnswerIsNoLoss(t *testing.T) {
	r := newRig(t)
	c := r.take(r.claim("k"))
	r.hedgeDelay = hedgeDelay
	var lost atomic.Bool
	r.intercept(func(ctx context.Context, req, _ any, send func() error) error {
		first := writes(req) && lost.CompareAndSwap(false, true)
		err := send()
		if first {
			workers.Sleep(ctx, time.Hour)
			return ctx.Err()
		}
		return err
	})
	if err := r.Revoke(t.Context(), c.Key, c.ID, driver.Notice{Force: true, By: "ops"}); err != nil || !lost.Load() {
		t.Errorf("Revoke: got %v, want nil; the answer was lost: %v", err, lost.Load())
	}
}

func TestARepeatedForceSparesTheNextLockOfAForeignSession(t *testing.T) {
	r := newRig(t)
	o, ctx := r.other(), t.Context()
	session, err := o.client.Grant(ctx, 600)
	r.must(err)
	key := r.names.line("k") + hex(session.ID)
	lock := func() error {
		_, err := o.client.Put(ctx, key, "", clientv3.WithLease(session.ID))
		return err
	}
	r.must(lock())
	var repeated atomic.Bool
	r.intercept(func(_ context.Context, req, _ any, send func() error) error {
		if writes(req) && !repeated.Swap(true) {
			if err := errors.Join(send(), lock()); err != nil {
				t.Error(err)
			}
		}
		return send()
	})
	r.must(r.Revoke(ctx, "k", hex(session.ID), driver.Notice{Force: true}))
	if got, err := o.client.Get(ctx, key); err != nil || got.Count != 1 || !repeated.Load() {
		t.Errorf("got %v, %v, want the session's second lock", got, err)
	}
}

// The holder rewrites its key just before the deletion, as concurrency.Election's Proclaim does.
func TestForceDeletesAForeignHolderThatRewritesItsKey(t *testing.T) {
	r := newRig(t)
	o, ctx := r.other(), t.Context()
	session, err := o.client.Grant(ctx, 600)
	r.must(err)
	key := r.names.line("k") + hex(session.ID)
	put := func() {
		_, err := o.client.Put(ctx, key, "", clientv3.WithLease(session.ID))
		r.must(err)
	}
	put()
	r.beforeWrite(0, put)
	r.must(r.Revoke(ctx, "k", hex(session.ID), driver.Notice{Force: true}))
	if got, err := o.client.Get(ctx, key); err != nil || got.Count != 0 {
		t.Errorf("got %v, %v, want no holder", got, err)
	}
}
