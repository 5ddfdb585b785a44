package quorum

import (
	"container/heap"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pawlock/pawl/internal/ballot"
)

// A releaseQueue is one node's queue of background releases: those that are delayed because the node may
// still grant the acquire, and retries of those that it has not confirmed. One goroutine runs while
// the queue is not empty. Claims that have expired in the meantime are dropped.
type releaseQueue struct {
	due     releaseHeap   // guarded by nodeState.mu
	running bool          // guarded by nodeState.mu
	pause   time.Duration // the backoff after the next failure; guarded by nodeState.mu
	earlier chan struct{} // wakes the goroutine when a release is queued, which may be due before its sleep ends
}

// A queuedRelease is one queued release of an attempt's claim on the node.
type queuedRelease struct {
	hold *attempt
	at   time.Duration // the earliest time to send the release
}

const (
	releaseBackoff    = 10 * time.Millisecond
	maxReleaseBackoff = time.Second
	maxReleaseBatch   = 32
)

// release queues a background release of h on this node, to be sent no earlier than the given time.
func (s *nodeState) release(h *attempt, at time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := &s.releases
	if w.earlier == nil {
		w.earlier = make(chan struct{}, 1)
	}
	heap.Push(&w.due, queuedRelease{h, at})
	if !w.running {
		w.running, w.pause = true, releaseBackoff
		go s.drainReleases()
		return
	}
	select {
	case w.earlier <- struct{}{}:
	default:
	}
}

// discardWakeup discards a pending wake-up signal, so that it does not cut the next sleep short.
// nodeState.mu is held.
func (w *releaseQueue) discardWakeup() {
	select {
	case <-w.earlier:
	default:
	}
}

// drainReleases sends the queued releases until none is left. It sends one at a time while the node is
// failing, and doubles the concurrency after each success.
func (s *nodeState) drainReleases() {
	batch := 1
	for {
		due, wait := s.due(batch)
		switch {
		case len(due) > 0:
			var pause time.Duration
			if s.releaseBatch(due) {
				batch = min(2*batch, maxReleaseBatch)
			} else {
				batch, pause = 1, s.backOff()
			}
			if !s.sleep(pause) {
				return
			}
		case wait > 0:
			if !s.sleep(wait) {
				return
			}
		default:
			return
		}
	}
}

// due dequeues up to n releases that are due. If none is, it returns the time until the next one.
// If the queue is empty, it marks the queue as stopped.
func (s *nodeState) due(n int) (due []*attempt, wait time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := &s.releases
	w.discardWakeup()
	now := s.quorum.now()
	for len(w.due) > 0 && len(due) < n && w.due[0].at <= now {
		due = append(due, heap.Pop(&w.due).(queuedRelease).hold)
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

// releaseBatch releases the attempts on the node concurrently, and reports whether at least one of them
// needs no retry.
func (s *nodeState) releaseBatch(due []*attempt) bool {
	if len(due) == 1 {
		return s.releaseOne(due[0])
	}
	var all sync.WaitGroup
	var did atomic.Bool
	for _, h := range due {
		all.Go(func() {
			if s.releaseOne(h) {
				did.Store(true)
			}
		})
	}
	all.Wait()
	return did.Load()
}

// releaseOne releases h on the node. It reports true if the claim is gone or has expired, and
// otherwise queues a retry.
func (s *nodeState) releaseOne(h *attempt) bool {
	b := s.quorum
	h.mu.Lock()
	if b.now() > h.expiredBy {
		h.attempt.Expire(s.index)
		h.stateChanged()
		h.mu.Unlock()
		return true
	}
	state, value := h.attempt.Seat(s.index)
	if state == ballot.Never {
		value = 0 // release by ID alone: our grant is gone, and a duplicate of the acquire gets another token
	}
	c := h.nodeClaim(ballot.Request{Node: s.index, Op: ballot.Release, Value: value})
	h.mu.Unlock()

	ctx, cancel := context.WithTimeout(context.Background(), b.timeout(c.TTL))
	defer cancel()
	ans, _, err := s.execute(ctx, ballot.Release, c, everyNode)

	h.mu.Lock()
	h.errs[s.index] = err
	h.attempt.Released(s.index, ans)
	h.stateChanged()
	h.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	if ans.Verdict == ballot.Yes || ans.Verdict == ballot.Gone {
		s.releases.pause = releaseBackoff
		return true
	}
	heap.Push(&s.releases.due, queuedRelease{h, b.now()})
	return false
}

// backOff returns the delay before the next retry, and doubles the following one.
func (s *nodeState) backOff() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.releases.discardWakeup() // releases queued during the failed request must not cut the backoff short
	d := s.releases.pause
	s.releases.pause = min(2*d, maxReleaseBackoff)
	return d
}

// sleep sleeps for d, or until a new release is queued. It reports false if the backend has been
// closed.
func (s *nodeState) sleep(d time.Duration) bool {
	stopped := s.quorum.runner.stopped
	if d > 0 {
		timer := time.NewTimer(d)
		defer timer.Stop()
		select {
		case <-timer.C:
		case <-s.releases.earlier:
		case <-stopped:
		}
	}
	select {
	case <-stopped:
		s.mu.Lock()
		defer s.mu.Unlock()
		s.releases.running, s.releases.due = false, nil
		return false
	default:
		return true
	}
}

// A releaseHeap is a min-heap, ordered by due time and then by attempt number.
type releaseHeap []queuedRelease

func (q releaseHeap) Len() int { return len(q) }
func (q releaseHeap) Less(i, j int) bool {
	if q[i].at != q[j].at {
		return q[i].at < q[j].at
	}
	return q[i].hold.number < q[j].hold.number
}
func (q releaseHeap) Swap(i, j int) { q[i], q[j] = q[j], q[i] }
func (q *releaseHeap) Push(x any)   { *q = append(*q, x.(queuedRelease)) }

func (q *releaseHeap) Pop() any {
	old := *q
	x := old[len(old)-1]
	*q = old[:len(old)-1]
	return x
}
