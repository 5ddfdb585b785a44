package nats_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/testkit/storetest"
	"github.com/pawlock/pawl/internal/testkit/testserver"
	"github.com/pawlock/pawl/nats"
)

// The client's dial hangs for the whole outage, as it does if the server is frozen or its host is gone.
func TestAnOutageLeavesNoWithdrawals(t *testing.T) {
	t.Parallel()
	proxy := testserver.StartProxy(t, testserver.SharedNATS(t).Addr)
	var down, dialing atomic.Bool
	back := make(chan struct{})
	b := own(t, func(*nats.Owned, string) error {
		dialing.Store(true)
		select {
		case <-back:
			return nil
		case <-t.Context().Done():
			return errors.New("the test is over")
		}
	}, proxy.Addr)

	// The backend waits for a connection until the request's deadline. Shorten that, so that its
	// refusal reaches the caller in time however busy the machine is.
	impatient := &backendtest.Faulty{Backend: b, OnAcquire: func(ctx context.Context, c driver.Claim) (driver.Grant, error) {
		if down.Load() {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, 50*time.Millisecond)
			defer cancel()
		}
		return b.Acquire(ctx, c)
	}}
	begin := func() {
		down.Store(true)
		proxy.Cut()
		polltest.Until(t, "a hanging dial", func() bool { return dialing.Load() && b.Disconnected() })
	}
	end := func() {
		down.Store(false)
		close(back)
		polltest.Until(t, "the reconnect", func() bool { return !b.Disconnected() })
	}
	storetest.Outage(t, impatient, begin, end)
}
