package fanout_test

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pawlock/pawl/internal/fanout"
	"github.com/pawlock/pawl/internal/testkit/synctest"
)

func TestEachRunsItsLimitAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		started := make([]time.Duration, 5)
		fanout.Each(2, started, func(i int, _ time.Duration) {
			started[i] = time.Since(began) / time.Second
			time.Sleep(time.Second)
		})
		if want := []time.Duration{0, 0, 1, 1, 2}; !slices.Equal(started, want) || time.Since(began) != 3*time.Second {
			t.Errorf("got starts after %d s and the end after %v, want %d and 3s", started, time.Since(began), want)
		}
	})
}

func TestMapKeepsTheOrderOfResultsAndErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		broken := errors.New("broken")
		items := func(yield func(int, error) bool) {
			_ = yield(3, nil) && yield(2, nil) && yield(1, nil) && yield(9, broken)
		}
		began := time.Now()
		var results []int
		var errs []error
		for n, err := range fanout.Map(3, items, sleepSeconds) {
			results, errs = append(results, n), append(errs, err)
		}
		if !slices.Equal(results, []int{3, 2, 1, 0}) || !slices.Equal(errs, []error{nil, nil, nil, broken}) || time.Since(began) != 3*time.Second {
			t.Errorf("got %v and %v after %v, want the results in order and then the error, after 3s", results, errs, time.Since(began))
		}
	})
}

func TestMapYieldsAResultWhileItWaitsForTheNextItem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		items := func(yield func(int, error) bool) {
			yield(1, nil)
			time.Sleep(time.Hour)
		}
		began := time.Now()
		for range fanout.Map(3, items, sleepSeconds) {
			if got := time.Since(began); got != time.Second {
				t.Errorf("got the result after %v, want 1s", got)
			}
		}
	})
}

func TestMapReadsOnlyItsLimitAheadAndStopsWithItsCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var calls atomic.Int32
		count := func(int) (int32, error) { return calls.Add(1), nil }
		for range fanout.Map(3, fanout.Values(slices.Values(make([]int, 100))), count) {
			synctest.Wait()
			break
		}
		synctest.Wait()
		if got := calls.Load(); got != 3 {
			t.Errorf("got %d calls, want 3", got)
		}
	})
}

func sleepSeconds(n int) (int, error) {
	time.Sleep(time.Duration(n) * time.Second)
	return n, nil
}
