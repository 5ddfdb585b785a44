package redis_test

import (
	"context"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
)

// Two clients wait on one backend. The subscription ends with the first client, and the second
// subscribes again at once.
func TestASubscriptionEndsWithItsClient(t *testing.T) {
	t.Run("confirmed", func(t *testing.T) { closeTwoWaiters(t, 0, time.Second) })
	t.Run("not yet confirmed", func(t *testing.T) { closeTwoWaiters(t, time.Hour, 5*time.Millisecond) })
}

func closeTwoWaiters(t *testing.T, confirmAfter, gap time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		s := newStage(t, confirmAfter)
		s.node.evalSHA = held(s.ids.Next()+":7", 9, time.Minute)
		b := &backendtest.Faulty{
			Backend: s,
			OnAcquire: func(_ context.Context, c driver.Claim) (driver.Grant, error) {
				return s.Acquire(t.Context(), c) // for a deadline, the node would have to tell its time
			},
			OnRelease: func(context.Context, driver.Claim) error { return nil },
		}
		var clients []*pawl.Client
		for range 2 {
			c, err := pawl.New(b, nil)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			clients = append(clients, c)
			go c.Mutex("k").Acquire(t.Context())
			time.Sleep(gap)
		}
		for i, c := range clients {
			if len(s.subs) != 1 {
				t.Fatalf("client %d: got %d new subscriptions, want 1", i, len(s.subs))
			}
			sub := <-s.subs
			c.Close()
			synctest.Wait()
			select {
			case <-sub.closed:
			default:
				t.Errorf("client %d is closed, and its subscription goes on", i)
			}
		}
		time.Sleep(time.Minute)
		if len(s.subs) > 0 {
			t.Error("got a new subscription after the last Close")
		}
	})
}
