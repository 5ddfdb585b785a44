package quorum

import (
	"container/heap"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl/internal/ballot"
)

// A sweep is one node's queue of background releases: those that are delayed because the node may
// still grant the acquire, and retries of those that it has not confirmed. One goroutine runs while
// the queue is not empty. Claims that have expired in the meantime are dropped.
type sweep struct {
	due     sweepQueue    // guarded by seat.mu
	running bool          // guarded by seat.mu
	pause   time.Duration // the backoff after the next failure; guarded by seat.mu
	earlier chan struct{} // wakes the goroutine when a release is queued, which may be due before its sleep ends
}

// A sweepItem is one queued release of an attempt's claim on the node.
type sweepItem struct {
	hold *attempt
	at   time.Duration // the earliest time to send the release
}

const (
	sweepPause    = 10 * time.Millisecond
	maxSweepPause = time.Second
	maxSweepBatch = 32
)

// release queues a background release of h on this node, to be sent no earlier than the given time.
func (s *seat) release(h *attempt, at time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := &s.sweep
	if w.earlier == nil {
		w.earlier = make(chan struct{}, 1)
	}
	heap.Push(&w.due, sweepItem{h, at})
	if !w.running {
		w.running, w.pause = true, sweepPause
		go s.sweepUp()
		return
	}
	select {
	case w.earlier <- struct{}{}:
	default:
	}
}

// seen discards a pending wake-up signal, so that it does not cut the next sleep short. seat.mu is
// held.
func (w *sweep) seen() {
	select {
	case <-w.earlier:
	default:
	}
}

// sweepUp sends the queued releases until none is left. It sends one at a time while the node is
// failing, and doubles the concurrency after each success.
func (s *seat) sweepUp() {
	batch := 1
	for {
		due, wait := s.due(batch)
		switch {
		case len(due) > 0:
			var pause time.Duration
			if s.sweepAll(due) {
				batch = min(2*batch, maxSweepBatch)
			} else {
				batch, pause = 1, s.backOff()
			}
			if !s.rest(pause) {
				return
			}
		case wait > 0:
			if !s.rest(wait) {
				return
			}
		default:
			return
		}
	}
}

// due dequeues up to n releases that are due. If none is, it returns the time until the next one.
// If the queue is empty, it marks the sweep as stopped.
func (s *seat) due(n int) (due []*attempt, wait time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := &s.sweep
	w.seen()
	now := s.quorum.now()
	for len(w.due) > 0 && len(due) < n && w.due[0].at <= now {
		due = append(due, heap.Pop(&w.due).(sweepItem).hold)
	}
	switch {
	case len(due) > 0:
	case len(w.due) > 0:
		wait = w.due[0].at - now
	default:
		w.running = false
	}
	return due, wait
}

// sweepAll releases the attempts on the node concurrently, and reports whether at least one of them
// needs no retry.
func (s *seat) sweepAll(due []*attempt) bool {
	if len(due) == 1 {
		return s.sweepOne(due[0])
	}
	var all sync.WaitGroup
	var did atomic.Bool
	for _, h := range due {
		all.Go(func() {
			if s.sweepOne(h) {
				did.Store(true)
			}
		})
	}
	all.Wait()
	return did.Load()
}

// sweepOne releases h on the node. It reports true if the claim is gone or has expired, and
// otherwise queues a retry.
func (s *seat) sweepOne(h *attempt) bool {
	b := s.quorum
	h.mu.Lock()
	if b.now() > h.until {
		h.attempt.Expire(s.index)
		h.wake()
		h.mu.Unlock()
		return true
	}
	_, value := h.attempt.Seat(s.index)
	c := h.nodeClaim(ballot.Request{Node: s.index, Op: ballot.Release, Value: value})
	h.mu.Unlock()

	ctx, cancel := context.WithTimeout(context.Background(), b.timeout(c.TTL))
	defer cancel()
	ans, _, err := s.carryOut(ctx, ballot.Release, c)

	h.mu.Lock()
	h.errs[s.index] = err
	h.attempt.Released(s.index, ans)
	h.wake()
	h.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if ans.Verdict == ballot.Yes || ans.Verdict == ballot.Gone {
		s.sweep.pause = sweepPause
		return true
	}
	heap.Push(&s.sweep.due, sweepItem{h, b.now()})
	return false
}

// backOff returns the delay before the next retry, and doubles the following one.
func (s *seat) backOff() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sweep.seen() // releases queued during the failed request must not cut the backoff short
	d := s.sweep.pause
	s.sweep.pause = min(2*d, maxSweepPause)
	return d
}

// rest sleeps for d, or until a new release is queued. It reports false if the backend has been
// closed.
func (s *seat) rest(d time.Duration) bool {
	stopped := s.quorum.crew.stopped
	if d > 0 {
		timer := time.NewTimer(d)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-s.sweep.earlier:
		case <-stopped:
		}
	}
	select {
	case <-stopped:
		s.mu.Lock()
		defer s.mu.Unlock()
		s.sweep.running, s.sweep.due = false, nil
		return false
	default:
		return true
	}
}

// A sweepQueue is a min-heap, ordered by due time and then by attempt number.
type sweepQueue []sweepItem

func (q sweepQueue) Len() int { return len(q) }
func (q sweepQueue) Less(i, j int) bool {
	return q[i].at < q[j].at || q[i].at == q[j].at && q[i].hold.number < q[j].hold.number
}
func (q sweepQueue) Swap(i, j int) { q[i], q[j] = q[j], q[i] }
func (q *sweepQueue) Push(x any)   { *q = append(*q, x.(sweepItem)) }

func (q *sweepQueue) Pop() any {
	old := *q
	x := old[len(old)-1]
	*q = old[:len(old)-1]
	return x
}
