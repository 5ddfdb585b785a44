package coretest_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	_ "time/tzdata" // for machines without a zone database

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/testkit/backendtest"
	"github.com/pawlock/pawl/internal/testkit/synctest"
	"github.com/pawlock/pawl/memory"
)

// runSchedule starts a job on three machines at each tick, up to 2 s late, and returns how often it ran
// for each tick. The machine that runs it at the tick with the index crashAt crashes during the job.
func runSchedule(t *testing.T, every time.Duration, ticks []time.Time, crashAt int) []int {
	store, runs := new(memory.Store), make([]int, len(ticks))
	var machines sync.WaitGroup
	for machine := range uint64(3) {
		machines.Go(func() {
			jitter := rand.New(rand.NewPCG(machine, 1))
			for i, tick := range ticks {
				time.Sleep(time.Until(tick) + time.Duration(jitter.Int64N(int64(2*time.Second))))
				b := &backendtest.Faulty{Backend: memory.New(store)}
				if i == crashAt { // a crashed process never releases its lock
					b.OnRelease = func(context.Context, driver.Claim) error { return driver.ErrClosed }
				}
				c := newClient(t, b, nil)
				ran, err := c.Once("job", every).Do(t.Context(), func(context.Context, *pawl.Lease) error {
					time.Sleep(time.Second)
					return nil
				})
				if ran {
					runs[i]++
				}
				if err != nil {
					t.Errorf("tick %d: got %t and %v", i, ran, err)
				}
				c.Close()
			}
		})
	}
	machines.Wait()
	return runs
}

func TestAnHourlyJobRunsOnceInEveryHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ticks []time.Time
		for hour := range 240 {
			ticks = append(ticks, time.Now().Add(time.Duration(hour)*time.Hour))
		}
		if got := runSchedule(t, time.Hour, ticks, 100); !slices.Equal(got, slices.Repeat([]int{1}, 240)) {
			t.Errorf("got the runs %v, want one in each hour", got)
		}
	})
}

func TestADailyJobRunsOnBothDaysOnWhichTheClocksChange(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		t.Fatal(err)
	}
	for name, test := range map[string]struct {
		dayBefore time.Time
		length    time.Duration
	}{
		"spring": {time.Date(2000, time.March, 25, 4, 0, 0, 0, berlin), 23 * time.Hour},
		"autumn": {time.Date(2000, time.October, 28, 4, 0, 0, 0, berlin), 25 * time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				first := test.dayBefore
				ticks := []time.Time{first, first.AddDate(0, 0, 1), first.AddDate(0, 0, 2)}
				if got := ticks[1].Sub(first); got != test.length {
					t.Fatalf("got a day of %v, want %v", got, test.length)
				}
				if got := runSchedule(t, 24*time.Hour, ticks, 0); !slices.Equal(got, []int{1, 1, 1}) {
					t.Errorf("got the runs %v, want one on each day", got)
				}
			})
		})
	}
}

func TestASkipBehindAnUnfinishedRunIsAnErrorAfterItsPeriod(t *testing.T) {
	for _, test := range []struct {
		name         string
		age, maxHold time.Duration
		overrun      bool
	}{
		{"within the period", 55*time.Minute - 1, 0, false},
		{"after the period", 55 * time.Minute, 0, true},
		{"younger than MaxHold", 6*time.Hour - 1, 6 * time.Hour, false},
		{"as old as MaxHold", 6 * time.Hour, 6 * time.Hour, true},
		{"older than MaxHold, within the period", 30 * time.Minute, time.Minute, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				store := new(memory.Store)
				hung := newClient(t, memory.New(store), &pawl.Options{Label: "web-3"})
				c := newClient(t, memory.New(store), &pawl.Options{MaxHold: test.maxHold})
				defer hung.Close()
				defer c.Close()
				acquire(t, hung.Once("job", time.Hour).Lock())
				time.Sleep(test.age)

				once := c.Once("job", time.Hour)
				ran, err := once.Do(t.Context(), idle)
				if ran || (err != nil) != test.overrun {
					t.Fatalf("got %t and %v, want an error: %t", ran, err, test.overrun)
				}
				if test.overrun && !(strings.Contains(err.Error(), "web-3") && strings.Contains(err.Error(), "set MaxHold")) {
					t.Errorf("got %q, want the holder and the cure", err)
				}
				_, err = c.Multi(once.Lock()).TryAcquire(t.Context())
				if errors.Is(err, pawl.ErrOverrun) != test.overrun || errors.Is(err, pawl.ErrHeld) == test.overrun {
					t.Errorf("TryAcquire: got %v, want only ErrOverrun: %t, or else only ErrHeld", err, test.overrun)
				}
			})
		})
	}
}
