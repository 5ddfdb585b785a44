// Package attempts limits how many attempts to acquire one client has under way. The core and
// package serve share it.
//
// A store that gets thousands of attempts at once answers each after its deadline. Their callers
// repeat them, so nobody gets a lock, and renewals time out behind them. So an attempt first
// waits for a turn. A turn decides only when to ask, and never who holds.
package attempts

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/internal/retry"
	"github.com/pawlock/pawl/internal/workers"
)

// ErrNoTurn says that an attempt was not sent, because its time ended in the queue.
var ErrNoTurn = fmt.Errorf("%w: more acquires are under way in this process than the store answers in time", driver.ErrRefused)

// A Kind is a class of attempts. The kinds get free turns in rotation, so a crowd of one kind
// does not hold up the others.
type Kind int

// The kinds of attempts.
const (
	Try    Kind = iota // the caller does not wait for the key
	First              // the caller begins to wait
	Begun              // the caller has asked before, or holds another lock meanwhile
	Placed             // the claim has a place in the store's queue. Others wait behind it, so it needs no turn
)

// A Request asks for a turn.
type Request struct {
	Key     string
	Kind    Kind
	Timeout time.Duration // of the attempt
	MaxWait time.Duration // for the turn; 0 is no limit. Each response of the store restarts it, for TTL in total
	TTL     time.Duration // if not 0, the wait ends when all attempts have failed for this long
	Age     time.Duration // of the call; an outage does not count from before it

	Following int  // attempts for other keys that the caller needs before the same deadline
	Front     bool // it is one of those, and goes before the others of its kind
}

// A Limit gives out turns. A nil Limit lets every attempt begin at once.
type Limit struct {
	closed <-chan struct{}

	mu      sync.Mutex
	queue   queue     // guarded by mu, like the fields below
	failure error     // of the last attempt; nil if the store has answered it
	since   time.Time // with a failure, when the failures began; otherwise when the last answer came
}

// New returns the limit for a store with the traits t, or nil if it has none. If n is not 0, it
// replaces the number of the store. All waits end with closed.
func New(t driver.Traits, n int, closed <-chan struct{}) *Limit {
	n = cmp.Or(n, t.ConcurrentAttempts)
	if n <= 0 {
		return nil
	}
	return &Limit{closed: closed, queue: queue{size: n, batches: t.BatchesByKey, keys: make(map[string]*key)}}
}

// A Turn permits one attempt. Its owner must call [Turn.Acquire], once.
type Turn struct {
	limit    *Limit
	kind     Kind
	timeout  time.Duration
	front    bool
	needed   int       // attempts that must end before the deadline
	deadline time.Time // of the caller; zero if it has none
	arrived  time.Time
	began    time.Time
	outage   time.Duration

	key     *key          // nil for the kind Placed
	ready   chan struct{} // closed when the turn begins; nil if it never waited
	element *list.Element // while it waits; guarded by Limit.mu
}

// Wait returns when the attempt may begin. If ctx ends, the client is closed or r.MaxWait is over,
// the error is [ErrNoTurn]. After an outage of r.TTL it is the last error of the store.
func (l *Limit) Wait(ctx context.Context, r Request) (*Turn, error) {
	if l == nil {
		return nil, nil
	}
	arrived := time.Now()
	t := &Turn{limit: l, kind: r.Kind, timeout: r.Timeout, front: r.Front, needed: 1 + r.Following, arrived: arrived, began: arrived}
	if r.Kind == Placed {
		return t, nil
	}
	t.deadline, _ = ctx.Deadline()
	l.mu.Lock()
	l.queue.add(t, r.Key)
	l.mu.Unlock()
	if t.ready == nil {
		return t, nil
	}
	if err := l.await(ctx, t, r); err != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.queue.remove(t)
		return nil, err
	}
	t.began = time.Now()
	t.outage, _ = l.failing(arrived)
	return t, nil
}

func (l *Limit) await(ctx context.Context, t *Turn, r Request) error {
	var over, check <-chan time.Time
	if r.MaxWait > 0 {
		over = time.After(r.MaxWait)
	}
	for called := time.Now().Add(-r.Age); ; {
		if r.TTL > 0 {
			outage, err := l.failing(called)
			if outage >= r.TTL {
				return err
			}
			// An attempt that times out shows only then that it has been failing.
			check = time.After(min(r.TTL-outage, r.Timeout))
		}
		select {
		case <-check:
			continue
		case <-t.ready:
			if workers.Why(ctx) == nil && !l.isClosed() {
				return nil
			}
		case <-over:
			if left := min(r.MaxWait-l.silence(), r.TTL-time.Since(t.arrived)); left > 0 {
				over = time.After(left)
				continue
			}
		case <-ctx.Done():
		case <-l.closed:
		}
		if _, err := l.failing(called); err != nil {
			return fmt.Errorf("%w (the last attempt failed: %v)", ErrNoTurn, err) // that error may be about another key
		}
		return ErrNoTurn
	}
}

// silence returns for how long the store has answered no attempt.
func (l *Limit) silence() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Since(l.since)
}

func (l *Limit) isClosed() bool {
	select {
	case <-l.closed:
		return true
	default:
		return false
	}
}

// failing returns for how long after from all attempts have failed, and the last error.
func (l *Limit) failing(from time.Time) (time.Duration, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failure == nil {
		return 0, nil
	}
	return min(time.Since(l.since), time.Since(from)), l.failure
}

// Waited returns how long t was in the queue, and for how long all attempts had failed at the
// end of that time.
func (t *Turn) Waited() (all, outage time.Duration) {
	if t == nil {
		return 0, 0
	}
	return t.began.Sub(t.arrived), t.outage
}

// Acquire makes the attempt. The context must end at the attempt's deadline, and not when the
// caller leaves, because the request still loads the store. The turn ends when b returns, or at
// that deadline.
func (t *Turn) Acquire(ctx context.Context, b driver.Backend, c driver.Claim) (g driver.Grant, err error) {
	if t != nil {
		stop := context.AfterFunc(ctx, func() { t.end(workers.ErrNoAnswer) })
		defer func() {
			if stop() {
				t.end(err)
			}
		}()
	}
	return b.Acquire(ctx, c)
}

func (t *Turn) end(err error) {
	l := t.limit
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case driver.Final(err): // that says nothing about the store
	case err == nil, errors.Is(err, driver.ErrHeld), errors.Is(err, driver.ErrLost), retry.Denied(err),
		errors.Is(err, retry.ErrEnding), errors.Is(err, retry.ErrPassing):
		l.failure, l.since = nil, time.Now()
	case l.failure == nil && t.began.After(l.since):
		l.failure, l.since = err, t.began
	default:
		l.failure = err
	}
	if t.key != nil {
		l.queue.measure(time.Since(t.began), l.failure == nil)
		l.queue.remove(t)
	}
}
