package redistest

import (
	"cmp"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/polltest"
)

// EndedWaits checks that 10,000 waits leave no subscription while another claim still waits. Each
// claim has its own channel, as in package serve.
func EndedWaits(t *testing.T, connect Connect) {
	if testing.Short() {
		t.Skip("an unused channel stays for up to 10 s")
	}
	var all sync.WaitGroup // the subtests mostly sleep, so they run concurrently without t.Parallel
	defer all.Wait()
	for _, permission := range []string{"+unsubscribe", "-unsubscribe"} {
		all.Go(func() { t.Run(permission, func(t *testing.T) { endedWaits(t, connect, permission) }) })
	}
}

func endedWaits(t *testing.T, connect Connect, permission string) {
	s := start(t, "", "")
	s.Do("ACL", "SETUSER", "default", permission)
	b := connect(t, s.Addr).backend(t, nil)
	leader := take(t, b, longClaim("leader"))
	elected := make(chan error, 1)
	go func() {
		var err error
		for c := longClaim("leader"); err == nil; {
			err = waitOnce(t, b, c)
		}
		elected <- err
	}()

	var all sync.WaitGroup
	for i := range 100 {
		key := take(t, b, longClaim(fmt.Sprint("busy/", i))).Key
		all.Go(func() {
			for n := range 100 {
				if err := waitAndLeave(t, b, longClaim(key), n%2 == 0); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
	polltest.UntilNil(t, "only the waiting claim has a channel", func() error {
		if n := len(s.Do("PUBSUB", "CHANNELS").([]any)); n != 1 {
			time.Sleep(200 * time.Millisecond) // poll slowly, because the list of channels is long
			return fmt.Errorf("got %d channels", n)
		}
		return nil
	})
	release(t, b, leader)
	if err := <-elected; !errors.Is(err, errGranted) {
		t.Errorf("the claim that kept waiting: %v", err)
	}
}

func longClaim(key string) driver.Claim {
	c := mutex(key)
	c.TTL, c.Queue = time.Hour, true
	return c
}

var errGranted = errors.New("the claim was granted")

// waitOnce asks for c and waits. The first wait of a claim ends when it has subscribed.
func waitOnce(t *testing.T, b driver.Backend, c driver.Claim) error {
	_, err := b.Acquire(t.Context(), c)
	if held, ok := errors.AsType[*driver.HeldError](err); ok {
		return b.Wait(t.Context(), c, held)
	}
	return cmp.Or(err, errGranted)
}

// waitAndLeave waits for c, and then leaves the store's queue. It does so with a release if
// releases is true, and otherwise with an Acquire that does not set Queue.
func waitAndLeave(t *testing.T, b driver.Backend, c driver.Claim, releases bool) error {
	if err := waitOnce(t, b, c); err != nil {
		return err
	}
	for _, c.Queue = range []bool{true, releases} {
		if _, err := b.Acquire(t.Context(), c); !errors.Is(err, driver.ErrHeld) {
			return cmp.Or(err, errGranted)
		}
	}
	if releases {
		return b.Release(t.Context(), c)
	}
	return nil
}
