package overloadtest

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
)

func TestCancelledCallersDoNotStarveAPatientOne(t *testing.T) {
	for _, limit := range []time.Duration{1500 * ms, 10 * second} {
		play(t, ms, func(s *scene) {
			s.startWorkers(2)
			l, patient := s.mutex(), new(callers)
			s.block(second)
			s.timeOut(l, 800*ms)
			patient.start(s.within(limit), l, 0)
			for range 50 {
				new(callers).start(cancelledAfter(s.within(time.Minute), 110*ms), l, 0)
				time.Sleep(30 * ms)
			}
			s.want("patient callers served", patient.finish().served, 1, 1)
		})
	}
}

// The writer leaves after one and a half limits, so up to 100 of the readers can be served.
func TestReadersWaitForAWriterUntilTheirDeadline(t *testing.T) {
	for _, test := range []struct {
		roundTrip, limit time.Duration
		least            int
	}{{ms, 50 * ms, 93}, {100 * ms, second, 75}} {
		play(t, test.roundTrip, func(s *scene) {
			s.store.singleRoundTrip = true
			s.block(test.limit * 3 / 2)
			l, readers := s.client().ReadLock("k"), new(callers)
			for range 150 {
				readers.start(s.within(test.limit), l, 0)
				time.Sleep(test.limit / 100)
			}
			s.want("readers served", readers.finish().served, test.least, 100)
			s.want("attempts to leave the queue", int(s.store.tries.Load()), 0, 0)
		})
	}
}

// The store polls, or the notification is lost. One caller has timed out before.
func TestWaitersFindAKeyThatWasFreedWithoutANotification(t *testing.T) {
	for _, poll := range []time.Duration{400 * ms, time.Hour} {
		for _, limit := range []time.Duration{200 * ms, second} {
			for percent := time.Duration(105); percent < 125; percent += 3 {
				play(t, ms, func(s *scene) {
					s.store.pollEvery(poll)
					s.block(limit * percent / 100)
					l := s.mutex()
					s.timeOut(l, limit)
					time.Sleep(limit * 4 / 10)
					s.want("served", s.offer(l, load{calls: 3, gap: limit / 10, limit: limit}).finish().served, 3, 3)
				})
			}
		}
	}
}

func TestAnOverloadedKeyRecoversWithoutANotification(t *testing.T) {
	play(t, ms, func(s *scene) {
		s.store.pollEvery(time.Hour)
		s.block(2 * second)
		s.want("served", s.offer(s.mutex(), load{calls: 100, gap: 50 * ms, limit: second}).finish().served, 60, 100)
	})
}

func TestAQuietClientIsServedBesideOverloadedOnes(t *testing.T) {
	for _, test := range []struct {
		busy      int
		gap, hold time.Duration
		least     int
	}{{2, 100 * ms, 200 * ms, 38}, {8, 100 * ms, 200 * ms, 28}, {16, 100 * ms, 200 * ms, 28}, {8, 40 * ms, 20 * ms, 36}} {
		t.Run(fmt.Sprint(test.busy, " hold for ", test.hold), func(t *testing.T) {
			play(t, ms, func(s *scene) {
				var busy sync.WaitGroup
				defer busy.Wait()
				for i := range test.busy {
					l := s.mutex()
					busy.Go(func() { s.offer(l, load{int(52 * second / test.gap), test.gap, second, test.hold, uint64(i)}) })
					time.Sleep(7 * ms)
				}
				l, quiet := s.mutex(), new(callers)
				for range 40 {
					time.Sleep(1270 * ms)
					quiet.start(s.within(second), l, test.hold)
				}
				s.want("served of 40", quiet.finish().served, test.least, 40)
			})
		})
	}
}

// A pooled context is reused after its call has returned, as in Gin and Fiber.
type pooled struct {
	context.Context
	reused    atomic.Bool
	lateReads *atomic.Int64
}

func (p *pooled) Value(any) any {
	if p.reused.Load() {
		p.lateReads.Add(1)
	}
	return nil
}

func TestNobodyReadsTheContextOfACallThatHasReturned(t *testing.T) {
	play(t, ms, func(s *scene) {
		s.startWorkers(3)
		l := s.client().With(pawl.Options{Wait: second, TTL: 600 * ms}).Mutex("k")
		var calls sync.WaitGroup
		var lateReads atomic.Int64
		for range 300 {
			calls.Go(func() {
				ctx := &pooled{Context: context.Background(), lateReads: &lateReads}
				l.Do(ctx, work(200*ms))
				time.Sleep(10 * ms) // for a request in flight
				ctx.reused.Store(true)
			})
			time.Sleep(20 * ms)
		}
		calls.Wait()
		s.want("late reads", int(lateReads.Load()), 0, 0)
	})
}

func TestInspectCountsEachCallerOnce(t *testing.T) {
	play(t, ms, func(s *scene) {
		s.block(5 * second)
		c := s.client()
		s.timeOut(c.Mutex("k"), 1100*ms)
		for range 2 {
			new(callers).start(cancelledAfter(s.within(2*second), 1500*ms), c.Mutex("k"), 0)
		}
		for _, want := range []int{3, 2, 0} {
			time.Sleep(600 * ms)
			state, err := c.Inspect(s.Context(), "k")
			if err != nil || state.Waiting != want {
				s.Errorf("got %d waiters and %v, want %d", state.Waiting, err, want)
			}
		}
	})
}

func TestTheObserverHearsOfEveryCallerThatWaits(t *testing.T) {
	play(t, 10*ms, func(s *scene) {
		s.block(4500 * ms)
		var told atomic.Int64
		c := s.client().With(pawl.Options{Observer: &pawl.Observer{Waiting: func(string, *pawl.HeldError) { told.Add(1) }}})
		for i := range time.Duration(5) {
			s.timeOut(c.Mutex("k"), (i+1)*second)
		}
		time.Sleep(6 * second)
		s.want("calls of Waiting", int(told.Load()), 5, 5)
	})
}

func TestAnOutageFailsAWaiterAfterOneTTL(t *testing.T) {
	for _, limit := range []time.Duration{7500 * ms, time.Minute} {
		play(t, ms, func(s *scene) {
			l := s.client().With(pawl.Options{TTL: 5 * second}).Mutex("k")
			s.store.Fail(driver.ErrRefused)
			s.timeOut(l, 4*second)
			time.AfterFunc(3900*ms, func() { s.timeOut(l, time.Minute) })
			began := time.Now()
			if _, err := l.Acquire(s.within(limit)); !errors.Is(err, driver.ErrRefused) {
				s.Errorf("got %v, want the store's error", err)
			}
			s.want("milliseconds until the error", int(time.Since(began)/ms), 5000, 6600)
		})
	}
}

// Callers use most of their time, but none gives up after the first. Each must send its own request.
func TestWithoutATimeoutEachCallerSendsItsOwnRequest(t *testing.T) {
	play(t, 2*ms, func(s *scene) {
		began := time.Now()
		s.store.noBlocks = true
		s.store.OnAcquire = func(ctx context.Context, c driver.Claim) (driver.Grant, error) {
			if end, _ := ctx.Deadline(); end.Sub(began) > second+ms {
				s.Errorf("got a request with %v left, want its caller's deadline", time.Until(end))
			}
			return s.store.Backend.Acquire(ctx, c)
		}
		l := s.mutex()
		s.timeOut(l, ms/2)
		g := s.offer(l, load{calls: 40, limit: second, hold: 20 * ms}).finish()
		s.want("served", g.served, 40, 40)
		s.want("requests", int(s.store.attempts.Load()+s.store.removes.Load()), 81, 81)
	})
}

// A watched context counts how often its deadline or its error is read.
type watched struct {
	context.Context
	reads *atomic.Int64
}

func (w watched) Deadline() (time.Time, bool) { w.reads.Add(1); return w.Context.Deadline() }
func (w watched) Err() error                  { w.reads.Add(1); return w.Context.Err() }

func TestAGrantDoesNotScanTheBacklog(t *testing.T) {
	play(t, 0, func(s *scene) {
		const waiters = 2000
		s.store.noBlocks = true
		s.block(2 * second)
		l, g, reads := s.mutex(), new(callers), new(atomic.Int64)
		s.timeOut(l, second)
		for range waiters {
			g.start(watched{s.within(3 * second), reads}, l, 0)
		}
		s.want("served", g.finish().served, waiters, waiters)
		s.want("context reads for each waiter", int(reads.Load()/waiters), 1, 20)
	})
}

// 48 goroutines need all hand-overs of three grants to be served within their limit.
func TestOneCancellationDoesNotOverloadABusyClient(t *testing.T) {
	for _, cancelled := range []int64{65, 81} { // these calls become the head
		play(t, 2*ms, func(s *scene) {
			s.startWorkers(8)
			l, g, began := s.mutex(), new(callers), time.Now()
			var calls atomic.Int64
			for range 48 {
				g.Go(func() {
					for time.Since(began) < 40*second {
						ctx := s.within(9150 * ms)
						if calls.Add(1) == cancelled {
							ctx = cancelledAfter(ctx, 5800*ms)
						}
						g.count(0, l.Do(ctx, work(50*ms)))
					}
				})
				time.Sleep(time.Microsecond)
			}
			s.want("callers that gave up", g.finish().held, 1, 1)
		})
	}
}

// 85 callers give up before the key is free, and about 15 more in each further wait limit.
func TestALostResponseBlocksTheKeyOnlyBriefly(t *testing.T) {
	play(t, 2*ms, func(s *scene) {
		s.afterGrant(func() error { time.Sleep(time.Minute); return errReset })
		s.block(2 * second)
		s.want("served", s.offer(s.mutex(), load{calls: 400, gap: 20 * ms, limit: 300 * ms, hold: ms}).finish().served, 285, 330)
	})
}

func TestATimeoutTellsTheLastPlaceInTheQueue(t *testing.T) {
	play(t, 2*ms, func(s *scene) {
		s.store.singleRoundTrip = true
		s.block(time.Minute)
		l := s.client().Semaphore("k", 2)
		s.offer(l, load{calls: 5, limit: 3 * second})
		_, err := l.Acquire(s.within(second))
		if held, ok := errors.AsType[*pawl.HeldError](err); !ok || held.Place != 6 {
			s.Errorf("got %v with %#v, want place 6", err, held)
		}
	})
}
