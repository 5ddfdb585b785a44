package coretest_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/internal/workers"
	"github.com/pawlock/pawl/memory"
)

func TestOnlyATimeoutBlamesTheStore(t *testing.T) {
	for name, call := range map[string]func(context.Context, *pawl.Client) error{
		"TryAcquire": func(ctx context.Context, c *pawl.Client) error { _, err := c.Mutex("k").TryAcquire(ctx); return err },
		"Acquire":    func(ctx context.Context, c *pawl.Client) error { _, err := c.Mutex("k").Acquire(ctx); return err },
		"Inspect":    func(ctx context.Context, c *pawl.Client) error { _, err := c.Inspect(ctx, "k"); return err },
		"List": func(ctx context.Context, c *pawl.Client) (last error) {
			for _, err := range c.List(ctx, "") {
				last = err
			}
			return last
		},
	} {
		for why, blames := range map[error]bool{context.Canceled: false, context.DeadlineExceeded: true} {
			t.Run(name+"/"+why.Error(), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := newClient(t, slowBy(time.Second), nil)
					defer time.Sleep(time.Minute) // for the request in flight
					defer c.Close()
					ctx, cancel := context.WithTimeout(t.Context(), 2*time.Millisecond)
					defer cancel()
					if !blames {
						time.AfterFunc(time.Millisecond, cancel)
					}
					err := call(ctx, c)
					if !errors.Is(err, why) || !errors.Is(err, workers.ErrNoAnswer) || strings.Contains(err.Error(), "in time") != blames {
						t.Errorf("got %v, want %v and ErrNoAnswer, blaming the store: %v", err, why, blames)
					}
				})
			})
		}
	}
}

func TestACancelledWaitReportsEarlierTimeouts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newClient(t, slowBy(time.Minute), &pawl.Options{TTL: time.Minute})
		defer time.Sleep(time.Hour) // for the requests in flight
		defer c.Close()
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(7*time.Second, cancel)
		if _, err := c.Mutex("k").Acquire(ctx); !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "in time") {
			t.Errorf("got %v, want the cancellation, and that the store did not answer in time", err)
		}
	})
}

// slowBy returns a backend whose requests take d, whatever their contexts say.
func slowBy(d time.Duration) *backendtest.Faulty {
	return &backendtest.Faulty{Backend: memory.New(nil), Before: func(context.Context, backendtest.Op) error {
		time.Sleep(d)
		return nil
	}}
}
