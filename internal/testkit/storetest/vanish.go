package storetest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// cutsAtOnce limits the concurrent victims, to keep their connections below every server's default
// limit.
const cutsAtOnce = 24

// Vanish cuts a client off after its first request, then another after its second, and so on through a
// lock's lifecycle, each on a new key. The victim's connections stay open. Two other clients must then
// get the key, only after the victim's grant has expired, one at a time, and with increasing tokens.
func Vanish(t *testing.T, s Server) {
	others := []*pawl.Client{client(t, s.connect(t, s.Addrs)), client(t, s.connect(t, s.Addrs))}
	for _, c := range others {
		lockAndUnlock(t, c, "vanish")
	}
	whole := newVictim(t, s, "vanish/never")
	if err := whole.live(patient(t), min(pawl.DefaultTTL, whole.backend.Traits().MaxTTL)); err != nil {
		t.Fatal(err)
	}
	requests := whole.fuse.arm(0)
	if requests == 0 {
		t.Fatal("no request came: Connect must use the addresses that it gets")
	}
	var all sync.WaitGroup
	places := make(chan struct{}, cutsAtOnce)
	for n := 1; n <= requests; n++ {
		places <- struct{}{}
		all.Go(func() {
			defer func() { <-places }()
			t.Run(fmt.Sprint("after request ", n), func(t *testing.T) { vanishAfter(t, s, n, others) })
		})
	}
	all.Wait()
}

func vanishAfter(t *testing.T, s Server, n int, others []*pawl.Client) {
	v := newVictim(t, s, fmt.Sprint("vanish/", n))
	defer v.fuse.mend()
	ttl := max(cmp.Or(s.TTL, time.Second), v.backend.Traits().MinTTL)
	ctx, start, ended := patient(t), time.Now(), make(chan error, 1)
	v.fuse.arm(n)
	go func() { ended <- v.live(ctx, ttl) }()
	select {
	case <-v.fuse.blown:
	case err := <-ended:
		// If the machine stalls for a TTL, the victim's claims expire and live fails. The victim then
		// vanishes at that point.
		if err != nil && v.fuse.intact() && time.Since(start) < ttl*9/10 {
			t.Errorf("before the client vanished: %v", err)
		}
		v.fuse.blow()
	}

	var (
		all    sync.WaitGroup
		inside sync.Mutex
	)
	for _, c := range others {
		all.Go(func() {
			err := Do(ctx, c.Mutex(v.key), func(ctx context.Context, lease *pawl.Lease) error {
				if !inside.TryLock() {
					return errors.New("both other clients hold the key")
				}
				defer inside.Unlock()
				return cmp.Or(v.succeed(lease.Token().Number), polltest.Answer(ctx, func() error { return lease.Renew(ctx) }))
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
}

// A victim is a client behind a fuse, with a record of the grants that it received.
type victim struct {
	backend driver.Backend
	fuse    *fuse
	key     string

	mu    sync.Mutex
	until time.Time // the victim may believe that it holds the key until then; guarded by mu
	token uint64    // the latest token granted on the key; guarded by mu
}

func newVictim(t *testing.T, s Server, key string) *victim {
	f := newFuse(t, s.Addrs)
	v := &victim{backend: s.connect(t, f.addrs), fuse: f, key: key}
	lockAndUnlock(t, client(t, v.backend), key+"/greeting") // connect first, because cutting the handshake tests nothing
	f.arm(0)
	return v
}

// live runs a lock's lifecycle on a new key. It acquires and renews one claim, queues a second one,
// and releases each in turn.
func (v *victim) live(ctx context.Context, ttl time.Duration) error {
	ids := driver.NewIdentity("victim")
	first := driver.Claim{Key: v.key, ID: ids.Next(), Weight: 1, Capacity: 1, TTL: ttl, Queue: true}
	second := first
	second.ID = ids.Next()
	if err := v.ask(ctx, &first, v.backend.Acquire); err != nil {
		return err
	}
	if err := v.ask(ctx, &first, v.backend.Renew); err != nil {
		return err
	}
	if err := v.ask(ctx, &second, v.backend.Acquire); !errors.Is(err, driver.ErrHeld) {
		return fmt.Errorf("a second claim: got %v, want ErrHeld", err)
	}
	if err := v.release(ctx, first); err != nil {
		return err
	}
	for {
		err := v.ask(ctx, &second, v.backend.Acquire)
		if held, ok := errors.AsType[*driver.HeldError](err); ok { // on a quorum, the release may still be in flight
			err = v.backend.Wait(ctx, second, held)
		} else if err == nil {
			return v.release(ctx, second)
		}
		if err != nil {
			return err
		}
	}
}

func (v *victim) ask(ctx context.Context, c *driver.Claim, send func(context.Context, driver.Claim) (driver.Grant, error)) error {
	sent := time.Now()
	g, err := send(ctx, *c)
	if err != nil {
		return err
	}
	c.Grant = g
	v.mu.Lock()
	defer v.mu.Unlock()
	v.until, v.token = sent.Add(g.TTL-g.TTL/100), max(v.token, g.Token) // minus the default drift
	return nil
}

func (v *victim) release(ctx context.Context, c driver.Claim) error {
	v.mu.Lock()
	v.until = time.Time{}
	v.mu.Unlock()
	return v.backend.Release(ctx, c)
}

// succeed checks another client's new grant: the victim's grant must have expired, and the token must
// be higher.
func (v *victim) succeed(token uint64) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if left := time.Until(v.until); left > 0 {
		return fmt.Errorf("two holders: the client that vanished has the key for %v more", left)
	}
	if v.backend.Traits().Fencing && token <= v.token {
		return fmt.Errorf("got the token %d after %d", token, v.token)
	}
	v.token = token
	return nil
}
