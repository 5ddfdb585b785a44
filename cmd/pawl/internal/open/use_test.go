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

// use opens raw and takes a lock, and does so again over a wire that can be made to
// fail.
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

// take takes a lock twice over: with a hand-over, so that calls have to come through
// as well.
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
	time.AfterFunc(50*time.Millisecond, func() { b.Release(t.Context(), first) }) // or it ends with its TTL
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
			return nil // the one before has arrived
		}
		return err
	})
}

// answer returns what the server says to a request. A backend gives up on a silent server after
// its own timeout, and leaves it to the core to ask again. Not each library calls that a deadline,
// so another slow failure gets three more tries. A refusal for good counts at once.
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
