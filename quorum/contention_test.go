package quorum_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/synctest"
)

// However many clients want the key concurrently, each must get it soon: split votes must not repeat
// forever, and waiters must be woken.
func TestEveryWaiterIsServedUnderContention(t *testing.T) {
	for _, crowd := range []int{2, 10, 50} {
		t.Run(fmt.Sprint(crowd), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 5)
				for i, s := range c.servers {
					s.delay = time.Duration(1+i%3) * ms
				}
				const hold = 5 * ms
				began := time.Now()
				var all sync.WaitGroup
				for range crowd {
					b, _ := c.connect(t, nil)
					client, err := pawl.New(b, nil)
					if err != nil {
						t.Fatal(err)
					}
					all.Go(func() {
						defer client.Close()
						ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
						defer cancel()
						err := client.Mutex("k").Do(ctx, func(context.Context, *pawl.Lease) error {
							time.Sleep(hold)
							return nil
						})
						if err != nil {
							t.Errorf("Do: %v", err)
						}
					})
				}
				all.Wait()
				took := time.Since(began)
				t.Logf("%d clients took %v, %v each", crowd, took, took/time.Duration(crowd))
				if most := time.Duration(crowd) * 20 * hold; took > most {
					t.Errorf("%d clients that hold for %v each: took %v, want less than %v", crowd, hold, took, most)
				}
			})
		})
	}
}

// With a leftover on one node, a machine needs both of the others, so simultaneous tries split them.
func TestOneMachineRunsAJobDespiteALeftover(t *testing.T) {
	for name, slowNode := range map[string]time.Duration{"equal nodes": ms, "a slow node": 30 * ms} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 3)
				c.servers[0].jitter(ms)
				c.servers[1].jitter(ms)
				c.servers[2].jitter(slowNode)
				earlier := c.process(t, nil)
				machines := []*process{c.process(t, nil), c.process(t, nil)}
				c.servers[0].breakRelease.Store(true)
				defer c.servers[0].breakRelease.Store(false)
				earlier.release(earlier.take(earlier.mutex("job")))
				time.Sleep(2 * time.Second)
				c.holds(t, "job", 0)

				var runs atomic.Int32
				var all sync.WaitGroup
				for i, p := range machines {
					p.lines[1+i].stall(ms / 4) // each is second on another node
					all.Go(func() {
						if _, err := p.try(p.mutex("job")); err == nil {
							runs.Add(1)
						} else if !errors.Is(err, driver.ErrHeld) {
							t.Errorf("got %v, want a grant or ErrHeld", err)
						}
					})
				}
				all.Wait()
				if runs.Load() != 1 {
					t.Errorf("%d machines got the key, want 1", runs.Load())
				}
			})
		})
	}
}

// The only rival gives up after its first attempt, whose claim on the slow node shows in a late vote.
func TestATryRetriesIfALateVoteShowsASplit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.servers[2].jitter(30 * ms)
		p, q := c.process(t, nil), c.process(t, nil)
		c.servers[0].breakRelease.Store(true)
		defer c.servers[0].breakRelease.Store(false)
		p.release(p.take(p.mutex("job")))
		time.Sleep(2 * time.Second)

		slow, rival := p.lines[2].Backend, p.mutex("job")
		var err error
		if rival.Grant, err = slow.Acquire(t.Context(), rival); err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(20*ms, func() { _ = slow.Release(t.Context(), rival) })
		q.release(q.take(q.mutex("job")))
	})
}
