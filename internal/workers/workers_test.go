package workers_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/internal/workers"
)

// synctest fails the test if any goroutine is left at its end, so the workers must have exited by
// themselves, one idle timeout after their last function.
func TestWorkersExitAfterTheirIdleTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := workers.New(make(chan struct{}), time.Second)
		for range 3 {
			done := 0
			for range 100 { // more than the maximum number of idle workers
				w.Start(func() { done++; time.Sleep(time.Millisecond) })
				synctest.Wait()
			}
			time.Sleep(500 * time.Millisecond)
			if done != 100 {
				t.Errorf("got %d functions run, want 100", done)
			}
		}
		time.Sleep(time.Second)
	})
}

// Without an idle timeout, workers wait until they are stopped. A function that is started after that
// still runs.
func TestStoppedWorkersEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stopped := make(chan struct{})
		w := workers.New(stopped, 0)
		ran := make(chan bool, 2)
		w.Start(func() { ran <- true })
		time.Sleep(time.Hour)
		close(stopped)
		w.Start(func() { ran <- true })
		synctest.Wait()
		if len(ran) != 2 {
			t.Errorf("got %d functions run, want 2", len(ran))
		}
	})
}

// Requests share timers, but each still has its caller's context values, and nearly all of its
// timeout.
func TestARequestEndsAtItsTimeoutAndNotWithItsCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type key struct{}
		w := new(workers.Workers)
		for i := range 100 {
			timeout := time.Second - time.Duration(i/50)*100*time.Millisecond
			ctx, cancel := context.WithCancel(context.WithValue(t.Context(), key{}, i))
			r, later := workers.Ask(ctx, w, timeout, func(ctx context.Context) (int, error) {
				began := time.Now()
				cancel()
				<-ctx.Done()
				if took := time.Since(began); took > timeout || took < timeout-timeout/256 {
					t.Errorf("request %d ended after %v, want %v", i, took, timeout)
				}
				if got, why := ctx.Value(key{}), context.Cause(ctx); got != i || !errors.Is(why, context.DeadlineExceeded) {
					t.Errorf("request %d: got the value %v and the cause %v, want its own value and the deadline", i, got, why)
				}
				return 0, nil
			})
			if later == nil || !errors.Is(r.Err, context.Canceled) || !errors.Is(r.Err, workers.ErrNoAnswer) {
				t.Errorf("caller %d: got %v, want to be cancelled without an answer", i, r.Err)
			}
			time.Sleep(time.Millisecond)
		}
		time.Sleep(time.Second)
	})
}

// A request's timer is stopped when its context is cancelled. A shared one never is.
func TestARequestWithALongTimeoutLeavesNoTimer(t *testing.T) {
	for name, test := range map[string]struct {
		timeout time.Duration
		want    error
	}{
		"a short timeout shares a timer": {time.Minute, nil},
		"a long timeout stops its own":   {time.Minute + 1, context.Canceled},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				r, _ := workers.Ask(ctx, new(workers.Workers), test.timeout, func(request context.Context) (context.Context, error) {
					return request, nil
				})
				synctest.Wait()
				if got := r.Value.Err(); !errors.Is(got, test.want) {
					t.Errorf("after the response, the request's context: got %v, want %v", got, test.want)
				}
			})
		})
	}
}
