package coretest_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"strings"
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
		for when, arrival := range map[string]time.Duration{"first attempt arrives immediately": 0, "first attempt arrives late": time.Second} {
			t.Run(name+"/"+when, func(t *testing.T) {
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
						t.Errorf("got %v after %d attempts, want %v after %d", err, sent, c.want, len(c.results))
					}
					_ = lease.Release(t.Context())
					time.Sleep(time.Minute)
					if s, err := client.Inspect(t.Context(), "k"); err != nil || len(s.Holders) > 0 {
						t.Errorf("an attempt that arrived after %v has left %v, %v", arrival, s.Holders, err)
					}
				})
			})
		}
	}
}

func TestARetriedForceReleaseReportsAnUnknownOutcome(t *testing.T) {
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

func TestATryWhoseRetryIsNotSentReportsAnUnknownOutcome(t *testing.T) {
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

func TestAForeignHolderIsForcedOutOnlyOnce(t *testing.T) {
	for name, c := range map[string]struct {
		closedIdle   bool
		unsent, lost error // of the first Revoke
	}{
		"lost response":          {lost: io.EOF},
		"closed idle connection": {closedIdle: true},
		"not sent":               {unsent: errors.Join(driver.ErrRefused, io.EOF)},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, revokes := &backendtest.Faulty{Backend: memory.New(nil)}, 0
				if _, err := b.Acquire(t.Context(), driver.Claim{Key: "k", ID: "1", Weight: 1, Capacity: 1, TTL: time.Hour}); err != nil {
					t.Fatal(err)
				}
				b.Before = func(_ context.Context, op backendtest.Op) (err error) {
					if c.closedIdle {
						c.closedIdle, err = false, io.EOF
					} else if op == backendtest.Revoke {
						c.unsent, err = nil, c.unsent
					}
					return err
				}
				b.After = func(_ context.Context, op backendtest.Op) error {
					if op != backendtest.Revoke {
						return nil
					}
					revokes++
					return c.lost
				}
				client := newClient(t, b, nil)
				defer client.Close()
				if err := client.ForceRelease(t.Context(), "k", "1", "test"); !errors.Is(err, c.lost) || revokes != 1 {
					t.Errorf("got %v after %d requests, want %v after one", err, revokes, c.lost)
				}
			})
		})
	}
}

func TestARequestThatFailsTwiceShowsBothCauses(t *testing.T) {
	for name, call := range map[string]func(context.Context, *pawl.Client, *pawl.Lease) error{
		"Renew": func(ctx context.Context, _ *pawl.Client, l *pawl.Lease) error { return l.Renew(ctx) },
		"ForceRelease": func(ctx context.Context, c *pawl.Client, l *pawl.Lease) error {
			return c.ForceRelease(ctx, "k", l.ID(), "test")
		},
		"Inspect": func(ctx context.Context, c *pawl.Client, _ *pawl.Lease) error {
			_, err := c.Inspect(ctx, "k")
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := &backendtest.Faulty{Backend: memory.New(nil)}
				client := newClient(t, b, nil)
				defer client.Close()
				lease := acquire(t, client.Mutex("k"))

				b.Before = func(context.Context, backendtest.Op) error {
					b.Before = nil
					b.Fail(fmt.Errorf("%w: %w: WRONGPASS", driver.ErrRefused, fs.ErrPermission))
					return io.EOF
				}
				err := call(t.Context(), client, lease)
				b.Heal()
				if !errors.Is(err, io.EOF) || !errors.Is(err, fs.ErrPermission) || !strings.Contains(err.Error(), "WRONGPASS") {
					t.Fatalf("got %v, want both causes", err)
				}
				if errors.Is(err, driver.ErrRefused) || strings.Contains(err.Error(), "nothing was done") {
					t.Errorf("got %v, want an unknown outcome", err)
				}
			})
		})
	}
}

// A closingList backend loses its connection after it has listed its holders.
type closingList struct{ driver.Backend }

func (b closingList) List(ctx context.Context, prefix string) iter.Seq2[driver.Holder, error] {
	return func(yield func(driver.Holder, error) bool) {
		for h, err := range b.Backend.List(ctx, prefix) {
			if !yield(h, err) {
				return
			}
		}
		yield(driver.Holder{}, io.EOF)
	}
}

func TestAPartlyDeliveredListIsNotRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client := newClient(t, closingList{memory.New(nil)}, nil)
		defer client.Close()
		acquire(t, client.Mutex("k"))
		var got []error
		for _, err := range client.List(t.Context(), "") {
			got = append(got, err)
		}
		if len(got) != 2 || got[0] != nil || !errors.Is(got[1], io.EOF) {
			t.Errorf("got %v, want one holder and the error", got)
		}
	})
}
