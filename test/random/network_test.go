package random

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
)

// A source is a random generator that is safe for concurrent use.
type source struct {
	mu   sync.Mutex
	rand *rand.Rand
}

func newSource(seed uint64) *source { return &source{rand: rand.New(rand.NewPCG(seed, 0))} }

func (s *source) next() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.rand.Uint64()
}

func (s *source) below(n int) int                    { return int(s.next() % uint64(n)) }
func (s *source) oneIn(n int) bool                   { return s.below(n) == 0 }
func (s *source) upTo(d time.Duration) time.Duration { return 1 + time.Duration(s.next()%uint64(d)) }

func pick[T any](s *source, from ...T) T { return from[s.below(len(from))] }

const (
	cycle      = 5 * time.Minute
	faultyTime = 2 * time.Minute  // the faulty part at the start of each cycle
	maxDelay   = 15 * time.Second // the longest delay of a request
)

// A network injects faults during a part of each cycle, and is healthy for the rest.
type network struct {
	*source
	began time.Time
}

// soundFor returns how long the network has been free of faults and their effects. It is negative
// during the faults.
func (n *network) soundFor() time.Duration { return time.Since(n.began)%cycle - faultyTime - maxDelay }

var errReset = errors.New("connection reset")

// send executes a request once, twice, late or never.
func send[T any](ctx context.Context, n *network, do func() (T, error)) (none T, _ error) {
	time.Sleep(n.upTo(5 * time.Millisecond))
	if time.Since(n.began)%cycle >= faultyTime {
		return do()
	}
	later := func() { time.AfterFunc(n.upTo(maxDelay), func() { do() }) }
	switch n.below(24) {
	case 0:
		return none, errReset
	case 1:
		later()
		return none, errReset
	case 2:
		later()
	case 3:
		do()
		<-ctx.Done()
		return none, ctx.Err()
	case 4:
		return none, driver.ErrRefused
	case 5:
		time.Sleep(n.upTo(6 * time.Second))
	case 6:
		defer time.Sleep(n.upTo(6 * time.Second))
	}
	return do()
}
