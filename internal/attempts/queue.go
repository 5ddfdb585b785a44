package attempts

import (
	"container/list"
	"time"
)

// A queue decides which waiting attempt gets the next turn. It rotates among the kinds, and
// within a kind among the keys. It is not safe for concurrent use.
type queue struct {
	size, running int
	batches       bool // the backend batches the attempts for one key, so they count as one turn
	keys          map[string]*key
	kinds         [Placed]kindQueue
	kind          Kind          // the kind that got the last turn
	took          time.Duration // the moving average of the attempts' latency
	probe         *Turn         // the attempt in flight that was sent despite having too little time left, if any: see next
}

// A kindQueue holds the waiting attempts of one kind.
type kindQueue struct {
	due  list.List // the keys that have a waiting attempt, and are below the limit for one key (see full)
	late list.List // the turns that were skipped, because they had too little time left

	leftAt    time.Time     // when a caller without a deadline last gave up waiting
	leftAfter time.Duration // how long it had waited
}

// A key holds the waiting and running attempts for one lock key.
type key struct {
	name             string
	members, running int
	waiting          [Placed]list.List     // by kind: the waiting turns, in order of arrival
	due              [Placed]*list.Element // by kind: the key's entry in kindQueue.due, or nil
}

// full reports whether k has reached the limit for one key, which is three quarters of all turns.
// Attempts on a read lock or a semaphore wait for each other inside a backend, so without this
// limit their key would end up with every turn.
func (q *queue) full(k *key) bool { return !q.batches && k.running >= q.size-q.size/4 }

// count adds n, which is 1 or -1, to the number of attempts in flight for k.
func (q *queue) count(k *key, n int) {
	if !q.batches || k.running == 0 || k.running+n == 0 {
		q.running += n
	}
	k.running += n
}

// add starts t immediately if a turn is free. Otherwise it queues t, and creates t.ready for the
// caller to wait on. t goes to the back of its kind's queue, or to the front if t.front is set.
func (q *queue) add(t *Turn, name string) {
	k := q.keys[name]
	if k == nil {
		k = &key{name: name}
		q.keys[name] = k
	}
	t.key = k
	k.members++
	if q.running < q.size && !q.full(k) {
		q.count(k, 1)
		return
	}
	t.ready, t.element = make(chan struct{}), k.waiting[t.kind].PushBack(t)
	q.update(k)
	if t.front {
		k.waiting[t.kind].MoveToFront(t.element)
		if due := k.due[t.kind]; due != nil {
			q.kinds[t.kind].due.MoveToFront(due)
		}
	}
}

// remove removes t, whether it is running or waiting, and hands any free turns to waiting attempts.
func (q *queue) remove(t *Turn) {
	k, kind := t.key, &q.kinds[t.kind]
	if t.element == nil {
		q.count(k, -1)
	} else {
		k.waiting[t.kind].Remove(t.element) // a list ignores an element of another list
		kind.late.Remove(t.element)
		if t.deadline.IsZero() {
			kind.leftAt, kind.leftAfter = time.Now(), time.Since(t.arrived)
		}
	}
	if q.probe == t {
		q.probe = nil
	}
	if k.members--; k.members == 0 {
		delete(q.keys, k.name)
	}
	q.update(k)
	for q.running < q.size {
		next := q.next()
		if next == nil {
			return
		}
		q.begin(next)
		for waiting := &next.key.waiting[next.kind]; q.batches && waiting.Len() > 0; {
			q.begin(waiting.Remove(waiting.Front()).(*Turn))
		}
		q.update(next.key)
	}
}

// begin counts t as running, and wakes its caller.
func (q *queue) begin(t *Turn) {
	q.count(t.key, 1)
	q.kinds[t.kind].late.Remove(t.element)
	t.element = nil
	close(t.ready)
}

// update adds k to the due list of each kind in which it can start an attempt, and removes it from
// the others.
func (q *queue) update(k *key) {
	for kind, element := range k.due {
		switch due := k.waiting[kind].Len() > 0 && !q.full(k); {
		case due && element == nil:
			k.due[kind] = q.kinds[kind].due.PushBack(k)
		case !due && element != nil:
			q.kinds[kind].due.Remove(element)
			k.due[kind] = nil
		}
	}
}

// next returns the waiting turn that should start now, or nil.
//
// In a long queue, each caller would reach the front just before its deadline, and every attempt
// would time out. next therefore skips callers with too little time left. But the latency estimate
// may be out of date, as after a short stall. If nobody else is waiting, next starts the skipped
// attempts one at a time, to find out whether the store is fast again.
func (q *queue) next() *Turn {
	for range q.kinds {
		q.kind = (q.kind + 1) % Placed
		kind := &q.kinds[q.kind]
		if t := q.eligible(kind.late.Front()); t != nil && q.hasTime(t) && !q.mayLeave(t) && !q.frontWaits() {
			return t
		}
		for kind.due.Len() > 0 {
			k := kind.due.Front().Value.(*key)
			kind.due.MoveToBack(kind.due.Front())
			t := k.waiting[q.kind].Remove(k.waiting[q.kind].Front()).(*Turn)
			if q.hasTime(t) && !q.mayLeave(t) {
				return t
			}
			t.element = kind.late.PushBack(t)
			q.update(k)
		}
	}
	for kind := range q.kinds {
		switch t := q.eligible(q.kinds[kind].late.Back()); {
		case t == nil:
		case q.hasTime(t):
			return t
		case q.probe == nil:
			q.probe = t
			return t
		}
	}
	return nil
}

// frontWaits reports whether the next waiting turn of the current kind has priority
// (Request.Front).
func (q *queue) frontWaits() bool {
	e := q.kinds[q.kind].due.Front()
	return e != nil && e.Value.(*key).waiting[q.kind].Front().Value.(*Turn).front
}

// eligible returns the turn in e, or nil if e is nil or the turn's key has reached its limit.
func (q *queue) eligible(e *list.Element) *Turn {
	if e == nil || q.full(e.Value.(*Turn).key) {
		return nil
	}
	return e.Value.(*Turn)
}

// hasTime reports whether t is likely to get its responses before its deadline. It allows twice the
// mean latency for each attempt, because about half of all attempts take longer than the mean.
func (q *queue) hasTime(t *Turn) bool {
	return t.deadline.IsZero() || time.Until(t.deadline) >= time.Duration(t.needed)*min(2*q.took, t.timeout)
}

// mayLeave reports whether the caller of t is probably about to give up, although it has no
// deadline. It assumes so if another caller of the same kind has just given up after waiting about
// as long. This is the only way to detect an HTTP client's timeout, which the server does not see
// as a deadline.
func (q *queue) mayLeave(t *Turn) bool {
	kind, waited := &q.kinds[t.kind], time.Since(t.arrived)
	return t.deadline.IsZero() && time.Since(kind.leftAt) < 2*q.took &&
		waited+2*q.took > kind.leftAfter*3/4 && waited < kind.leftAfter*5/4
}

// measure adds an attempt's latency to the moving average. An attempt that got no response would
// have taken longer than d, so it never lowers the average.
func (q *queue) measure(d time.Duration, answered bool) {
	if !answered {
		d = max(d, q.took)
	}
	if q.took == 0 {
		q.took = d
	}
	q.took += (d - q.took) / 8
}
