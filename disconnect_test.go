package pawl_test

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

func TestATryIsRepeatedOnceAfterAClosedConnection(t *testing.T) {
	other := errors.New("another failure")
	for name, c := range map[string]struct {
		results []error // of the attempts; with nil the store answers
		want    error
	}{
		"free key":     {[]error{io.EOF, nil}, nil},
		"held key":     {[]error{io.EOF, driver.ErrHeld}, pawl.ErrHeld},
		"closed twice": {[]error{io.EOF, io.EOF}, io.EOF},
		"then refused": {[]error{io.EOF, errors.Join(driver.ErrRefused, other)}, other},
		"not closed":   {[]error{other}, other},
	} {
		for _, arrival := range []time.Duration{0, time.Second} { // of the first attempt at the store
			synctest.Test(t, func(t *testing.T) {
				b, sent := &backendtest.Faulty{Backend: memory.New(nil)}, 0
				b.OnAcquire = func(ctx context.Context, claim driver.Claim) (driver.Grant, error) {
					if sent++; sent == 1 {
						time.AfterFunc(arrival, func() { _, _ = b.Backend.Acquire(t.Context(), claim) })
						time.Sleep(time.Millisecond)
					}
					if sent <= len(c.results) && c.results[sent-1] != nil {
						return driver.Grant{}, c.results[sent-1]
					}
					return b.Backend.Acquire(ctx, claim)
				}
				client := newClient(t, b, &pawl.Options{TTL: time.Hour})
				defer client.Close()
				lease, err := client.Mutex("k").TryAcquire(t.Context())
				if !errors.Is(err, c.want) || errors.Is(err, driver.ErrRefused) || sent != len(c.results) {
					t.Errorf("%s: got %v after %d attempts, want %v after %d", name, err, sent, c.want, len(c.results))
				}
				_ = lease.Release(t.Context())
				time.Sleep(time.Minute)
				if s, err := client.Inspect(t.Context(), "k"); err != nil || len(s.Holders) > 0 {
					t.Errorf("%s: an attempt that arrived after %v has left %v, %v", name, arrival, s.Holders, err)
				}
			})
		}
	}
}

func TestARepeatedForceReleaseDoesNotDenyItsFirstCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &backendtest.Faulty{Backend: memory.New(nil)}
		client := newClient(t, b, nil)
		defer client.Close()
		claim := driver.Claim{Key: "k", ID: driver.NewIdentity("other").Next(), Weight: 1, Capacity: 1, TTL: time.Hour}
		if _, err := b.Acquire(t.Context(), claim); err != nil {
			t.Fatal(err)
		}
		b.After = func(context.Context, backendtest.Op) error { b.After = nil; return io.EOF }
		if err := client.ForceRelease(t.Context(), "k", claim.ID, "test"); !errors.Is(err, io.EOF) || errors.Is(err, pawl.ErrLost) {
			t.Errorf("got %v, want an unknown outcome", err)
		}
	})
}

func TestARepeatedTryWithoutATurnDoesNotDenyItsFirstCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &backendtest.Faulty{Backend: memory.New(nil)}
		b.OnAcquire = func(ctx context.Context, claim driver.Claim) (driver.Grant, error) {
			if claim.Key == "k" {
				time.Sleep(time.Second)
				return driver.Grant{}, io.EOF
			}
			<-ctx.Done()
			return driver.Grant{}, ctx.Err()
		}
		client := newClient(t, b, &pawl.Options{TTL: time.Hour, ConcurrentAttempts: 1})
		defer client.Close()
		for _, key := range []string{"a", "b", "c"} {
			time.AfterFunc(time.Millisecond, func() { _, _ = client.Mutex(key).TryAcquire(t.Context()) })
		}
		if _, err := client.Mutex("k").TryAcquire(t.Context()); err == nil || errors.Is(err, driver.ErrRefused) {
			t.Errorf("got %v, want an unknown outcome", err)
		}
		time.Sleep(time.Minute)
	})
}
