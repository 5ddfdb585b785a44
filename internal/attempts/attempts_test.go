package attempts

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/synctest"
)

func TestACallerThatIsCancelledAsItsTurnComesPassesItOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New(driver.Traits{}, 1, nil)
		running, err := l.Wait(t.Context(), Request{Key: "running"})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		left := make(chan error)
		go func() {
			_, err := l.Wait(ctx, Request{Key: "cancelled"})
			left <- err
		}()
		synctest.Wait()

		// The caller needs the mutex to leave the queue, so it gets the turn first.
		l.mu.Lock()
		cancel()
		l.queue.remove(running)
		l.mu.Unlock()
		if err := <-left; !errors.Is(err, ErrNoTurn) {
			t.Fatalf("the cancelled caller: got %v, want ErrNoTurn", err)
		}
		if _, err := l.Wait(t.Context(), Request{Key: "next", MaxWait: time.Second}); err != nil {
			t.Errorf("the next caller: got %v, want the turn", err)
		}
	})
}
