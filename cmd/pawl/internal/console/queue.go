package console

import (
	"sync"
	"time"
)

// A Queue prints messages in order, and waits only briefly for each. A process that runs a command
// needs one: if the reader of standard error stalls, a blocked write would delay a renewal, the stop
// of a command, or the release. A nil *Queue prints directly.
type Queue struct {
	wait time.Duration

	mu      sync.Mutex
	pending []message // guarded by mu: the first is being printed
}

type message struct {
	print   func()
	printed chan struct{}
}

// NewQueue returns a queue whose Print returns after wait at the latest.
func NewQueue(wait time.Duration) *Queue { return &Queue{wait: wait} }

// Print calls print after those of all earlier calls have returned.
func (q *Queue) Print(print func()) {
	if q == nil {
		print()
		return
	}
	select {
	case <-q.add(print):
	case <-time.After(q.wait):
	}
}

// Flushed returns a channel that is closed when all messages so far have been printed.
func (q *Queue) Flushed() <-chan struct{} { return q.add(func() {}) }

func (q *Queue) add(print func()) (printed <-chan struct{}) {
	m := message{print, make(chan struct{})}

	q.mu.Lock()
	defer q.mu.Unlock()
	q.pending = append(q.pending, m)
	if len(q.pending) == 1 {
		go q.printFrom(m)
	}
	return m.printed
}

// printFrom prints m, and then the later messages until none is pending.
func (q *Queue) printFrom(m message) {
	for more := true; more; m, more = q.next() {
		m.print()
		close(m.printed)
	}
}

// next removes the message that was just printed, and returns the one after it.
func (q *Queue) next() (message, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.pending = q.pending[1:]
	if len(q.pending) == 0 {
		return message{}, false
	}
	return q.pending[0], true
}
