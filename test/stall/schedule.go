//go:build linux

package main

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/pawlock/pawl/test/stall/pause"
)

// longest is the longest freeze, which every test must survive.
const longest = pause.Longest

// A step is an interval in which all processes run, followed by a freeze.
type step struct {
	run, frozen time.Duration
	test        bool    // freeze the test process, even if it has descendants
	which       float64 // otherwise selects a descendant, as a fraction from 0 to 1
}

// steps returns a generator of random steps for a seed.
func steps(seed uint64) func() step {
	r := rand.New(rand.NewPCG(seed, 0))
	first := true
	return func() step {
		s := step{run: time.Second + time.Duration(r.Int64N(int64(2*time.Second))), frozen: longest, test: r.IntN(2) == 0, which: r.Float64()}
		if r.IntN(2) == 0 {
			s.frozen = time.Duration(r.Int64N(int64(longest)))
		}
		if first { // freeze after 10 ms to 1 s, so that short runs are hit too
			s.run, first = time.Duration(float64(10*time.Millisecond)*math.Pow(100, r.Float64())), false
		}
		return s
	}
}

// freezeProcesses repeatedly freezes the test process, which is the child of shell, or one of its
// descendants, until ctx is done. It returns a line for each freeze.
func freezeProcesses(ctx context.Context, shell int, seed uint64) (freezes []string, err error) {
	began, next := time.Now(), steps(seed)
	for {
		s := next()
		if !sleep(ctx, s.run) {
			return freezes, nil
		}
		victims := s.choose(readProcesses(), shell)
		if len(victims) == 0 {
			continue
		}
		at := time.Now()
		err := freeze(victims, func() {
			freezes = append(freezes, fmt.Sprintf("froze %s (%d) for %.1fs at %s, %.1fs into the run\n",
				victims[0].name, victims[0].pid, s.frozen.Seconds(), at.Format("15:04:05.000"), at.Sub(began).Seconds()))
			sleep(ctx, s.frozen)
		})
		if err != nil {
			return freezes, err
		}
	}
}

// choose returns the processes to freeze: either the test process alone, or one of its descendants
// with its whole subtree, because a server may consist of several processes.
func (s step) choose(all processes, shell int) []process {
	below := all.below(shell)
	if len(below) == 0 {
		return nil
	}
	test, others := below[:1], below[1:]
	if s.test || len(others) == 0 {
		return test
	}
	p := others[int(s.which*float64(len(others)))]
	return append([]process{p}, all.below(p.pid)...)
}

// sleep waits for d, and returns false if ctx is done first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
