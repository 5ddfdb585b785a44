package open_test

import (
	"context"
	"errors"
	"io/fs"
	"testing"
	"time"

	"github.com/pawlock/pawl/cmd/pawl/internal/open"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
	"github.com/pawlock/pawl/internal/wire"
	"github.com/pawlock/pawl/storeurl"
)

// use opens the URL raw and takes a lock. It then does so again through connections that can inject
// faults.
func use(t *testing.T, raw string, change ...func(*storeurl.URL)) error {
	t.Helper()
	target, err := open.Parse(raw)
	if err != nil {
		t.Fatalf("Parse(%q): %v", raw, err)
	}
	for _, set := range change {
		set(target)
	}
	if err := take(t, target); err != nil {
		return err
	}
	var wires []*wire.Wire
	err = take(t, open.WithFaultyDialer(target, func() *wire.Wire {
		w := new(wire.Wire)
		w.Delay(wire.Replies, time.Millisecond)
		wires = append(wires, w)
		return w
	}))
	used := 0
	for _, w := range wires {
		if w.Struck().Delayed[wire.Replies] > 0 {
			used++
		}
		w.Close()
	}
	if err == nil && (len(wires) < len(target.Nodes) || len(wires) > 0 && 2*used <= len(wires)) { // a quorum does not wait for its last server
		t.Errorf("%s: got answers over %d of %d wires, want a wire for each server, and answers over most", raw, used, len(wires))
	}
	return err
}

// take acquires a lock twice. The second claim waits for the first, which also tests that the waiter
// is woken.
func take(t *testing.T, target *storeurl.URL) error {
	t.Helper()
	b, err := target.Open()
	if err != nil {
		return err
	}
	defer b.Close()
	ids := driver.NewIdentity("me")
	claim := func() driver.Claim {
		return driver.Claim{Key: "k", ID: ids.Next(), Weight: 1, Capacity: 1, TTL: 10 * time.Second}
	}
	first, second := claim(), claim()
	if err := answer(t, func(ctx context.Context) (err error) { first.Grant, err = b.Acquire(ctx, first); return err }); err != nil {
		return err
	}
	second.Queue = b.Traits().Fair
	time.AfterFunc(50*time.Millisecond, func() { b.Release(t.Context(), first) }) // if this fails, the claim expires with its TTL
	err = answer(t, func(ctx context.Context) (err error) {
		for {
			second.Grant, err = b.Acquire(ctx, second)
			var held *driver.HeldError
			if !errors.As(err, &held) {
				return err
			}
			if err = b.Wait(ctx, second, held); err != nil {
				return err
			}
		}
	})
	if err != nil {
		return err
	}
	if second.Grant.Token <= first.Grant.Token {
		t.Errorf("%s: the second token is %d, want more than %d", target, second.Grant.Token, first.Grant.Token)
	}
	sent := 0
	return answer(t, func(ctx context.Context) error {
		err := b.Release(ctx, second)
		if sent++; sent > 1 && errors.Is(err, driver.ErrLost) {
			return nil // an earlier attempt has released it
		}
		return err
	})
}

// answer returns the result of request, retrying timeouts. A backend gives up on an unresponsive
// server after its own timeout, and leaves retrying to the core. Not every library reports that as a
// deadline error, so any other slow failure is retried up to three times. A permanent error is
// returned immediately.
func answer(t *testing.T, request func(context.Context) error) (err error) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for range 4 {
		var sent time.Time
		err = polltest.Answer(ctx, func() error {
			sent = time.Now()
			return request(ctx)
		})
		if err == nil || driver.Final(err) || errors.Is(err, fs.ErrPermission) || ctx.Err() != nil || time.Since(sent) < 250*time.Millisecond {
			break
		}
	}
	return err
}
