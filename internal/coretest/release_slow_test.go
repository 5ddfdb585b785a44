package coretest_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

// A sluggish store takes 600 ms for a renewal and for a release.
type sluggish struct{ driver.Backend }

func (s sluggish) Renew(ctx context.Context, c driver.Claim) (driver.Grant, error) {
	defer time.Sleep(600 * time.Millisecond)
	return s.Backend.Renew(ctx, c)
}

func (s sluggish) Release(ctx context.Context, c driver.Claim) error {
	select {
	case <-time.After(600 * time.Millisecond):
		return s.Backend.Release(ctx, c)
	case <-ctx.Done():
		return ctx.Err()
	}
}

func holdSluggish(t *testing.T, o pawl.Options) (*pawl.Client, *pawl.Lease) {
	client, err := pawl.New(sluggish{memory.New(nil)}, &o)
	if err != nil {
		t.Fatal(err)
	}
	lease, err := client.Mutex("k").Acquire(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return client, lease
}

func TestASlowReleaseIsConfirmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, lease := holdSluggish(t, pawl.Options{TTL: 3 * time.Second})
		defer client.Close()
		if err := lease.Release(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestCloseDoesNotWaitForARenewalThatCameAfterMaxHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, lease := holdSluggish(t, pawl.Options{RenewEvery: time.Second, MaxHold: 1300 * time.Millisecond})
		time.Sleep(2 * time.Second)
		if err := lease.Release(t.Context()); !errors.Is(err, pawl.ErrLost) {
			t.Errorf("got %v, want a loss", err)
		}
		if err := client.Close(); err != nil {
			t.Error(err)
		}
	})
}
