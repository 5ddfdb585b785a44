package fencetest

import (
	"context"
	"errors"
	"math/rand/v2"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence"
)

// firstWrites checks concurrent writes to a resource that nobody has written to yet.
func firstWrites(s *stage) {
	for range 20 {
		s.race(s.resource(), 4, 1, func(worker int) pawl.Token { return exclusive(uint64(worker + 1)) })
	}
}

// history checks concurrent writers that each take a token from one counter, pause at random, and
// write.
func history(s *stage) {
	for _, shares := range []bool{false, true} {
		var last atomic.Uint64
		s.race(s.resource(), 8, 25, func(int) pawl.Token {
			t := exclusive(last.Add(1))
			t.Shared = shares && t.Number%3 > 0
			for range rand.IntN(20) {
				runtime.Gosched()
			}
			return t
		})
	}
}

// readAndWriteBack checks that a concurrent read-modify-write loses no update. Each worker counts
// the resource's entries, pauses at random, and appends that count. It calls fence.Raise before it
// reads, so if its write is accepted, it can't have missed another worker's write.
func readAndWriteBack(s *stage) {
	guards, r := []fence.Guard{s.Guard(), s.Guard()}, s.resource()
	var last atomic.Uint64
	var running sync.WaitGroup
	for w := range 8 {
		running.Go(func() {
			for range 10 {
				ctx := pawl.ContextWithToken(s.Context(), exclusive(last.Add(1)))
				try := func(f func() error) error {
					err := f()
					for tries := 0; s.transient(err) && tries < 100; tries++ {
						err = f()
					}
					return err
				}
				err := try(func() error { return fence.Raise(ctx, guards[w%2], r) })
				if err == nil {
					seen := len(s.Read(r))
					for range rand.IntN(20) {
						runtime.Gosched()
					}
					err = try(func() error {
						return fence.Do(ctx, guards[w%2], r, func(ctx context.Context) error { return s.Append(ctx, r, strconv.Itoa(seen)) })
					})
				}
				if err != nil && !errors.Is(err, fence.ErrStale) {
					s.Errorf("worker %d: %v", w, err)
				}
			}
		})
	}
	running.Wait()
	log := s.Read(r)
	for i, text := range log {
		if text != strconv.Itoa(i) {
			s.Fatalf("write %d counted %s earlier writes, so one was lost, in %q", i, text, log[:i+1])
		}
	}
	if len(log) == 0 {
		s.Error("no write succeeded")
	}
}

// race starts the given number of workers, which each make turns writes with tokens from next. It
// then checks the resource's contents against the results that the workers got.
func (s *stage) race(resource string, workers, turns int, next func(worker int) pawl.Token) {
	s.Helper()
	guards := []fence.Guard{s.Guard(), s.Guard()}
	var mu sync.Mutex
	accepted, refused := make(map[pawl.Token]bool), make(map[pawl.Token]*fence.StaleError)
	var highest pawl.Token
	start := make(chan struct{})
	var running sync.WaitGroup
	for w := range workers {
		running.Go(func() {
			<-start
			for range turns {
				token := next(w)
				err := s.do(s.Context(), guards[w%len(guards)], resource, token)
				for tries := 0; s.transient(err) && tries < 100; tries++ {
					err = s.do(s.Context(), guards[w%len(guards)], resource, token)
				}
				var stale *fence.StaleError
				mu.Lock()
				if token.Number > highest.Number {
					highest = token
				}
				switch {
				case err == nil:
					accepted[token] = true
				case errors.As(err, &stale):
					refused[token] = stale
				default:
					s.Errorf("Do with %s: %v", token, err)
				}
				mu.Unlock()
			}
		})
	}
	close(start)
	running.Wait()

	found := s.replay(resource)
	for t := range accepted {
		if found[t] != 1 {
			s.Errorf("%s was accepted, and is written %d times, want once", t, found[t])
		}
	}
	for t, stale := range refused {
		if found[t] != 0 {
			s.Errorf("%s was rejected, but was written", t)
		}
		if stale.Highest.Number <= t.Number {
			s.Errorf("%s was rejected because of %s, which is not a later token", t, stale.Highest)
		}
	}
	if !accepted[highest] {
		s.Errorf("the latest token, %s, was not accepted", highest)
	}
}
