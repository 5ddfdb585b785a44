package attempts

import (
	"container/list"
	"time"
)

// A queue decides which waiting attempt gets the next turn. It rotates among the kinds, and
// within a kind among the keys. It is not safe for concurrent use.
type queue struct {
	size, running int
	batches       bool // the attempts for one key share a turn
	keys          map[string]*key
	kinds         [Placed]kindQueue
	kind          Kind          // of the last turn
	took          time.Duration // the mean time of recent attempts
	probe         *Turn         // under way, although it had too little time left
}

// A kindQueue has the waiting attempts of one kind.
type kindQueue struct {
	due  list.List // the keys that have a waiter, and may have another turn
	late list.List // the turns that had too little time left when they were next

	leftAt    time.Time     // when a caller without a deadline last left the queue
	leftAfter time.Duration // how long it had waited
}

// A key has the attempts for one key of the store.
type key struct {
	name             string
	members, running int
	waiting          [Placed]list.List     // of turns, in order of arrival
	due              [Placed]*list.Element // in kindQueue.due, or nil
}

// full reports whether k has three quarters of all turns. Readers and semaphores wait for each
// other inside a backend, so their key would gather all turns.
func (q *queue) full(k *key) bool { return !q.batches && k.running >= q.size-q.size/4 }

// count adds n, which is 1 or -1, to the attempts for k that are under way.
func (q *queue) count(k *key, n int) {
	if !q.batches || k.running == 0 || k.running+n == 0 {
		q.running += n
	}
	k.running += n
}

// add begins t, or lets it wait for t.ready, at the front of its kind or at the back.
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

// remove ends t, whether it has begun or waits, and gives out the free turns.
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

// begin wakes t.
func (q *queue) begin(t *Turn) {
	q.count(t.key, 1)
	q.kinds[t.kind].late.Remove(t.element)
	t.element = nil
	close(t.ready)
}

// update adds k to the keys that are due, or takes it out.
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

// next returns the turn that is to begin, or nil.
//
// In a long queue each caller is next just before its deadline, and then all attempts time out.
// So next passes over such callers. But the store may be quick again, as after a short stall. So
// if nobody else waits, one of them at a time finds that out.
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

// frontWaits reports whether the next turn of the current kind has asked for the front.
func (q *queue) frontWaits() bool {
	e := q.kinds[q.kind].due.Front()
	return e != nil && e.Value.(*key).waiting[q.kind].Front().Value.(*Turn).front
}

// eligible returns the turn in e, if there is one and its key may have another.
func (q *queue) eligible(e *list.Element) *Turn {
	if e == nil || q.full(e.Value.(*Turn).key) {
		return nil
	}
	return e.Value.(*Turn)
}

// hasTime reports whether t can expect its answer. That takes twice the mean time, because half
// of all attempts take longer than the mean.
func (q *queue) hasTime(t *Turn) bool {
	return t.deadline.IsZero() || time.Until(t.deadline) >= time.Duration(t.needed)*min(2*q.took, t.timeout)
}

// mayLeave reports whether callers like that of t are leaving the queue just now, after about as
// long as t has waited. The timeout of an HTTP client shows only like this, and not as a deadline.
func (q *queue) mayLeave(t *Turn) bool {
	kind, waited := &q.kinds[t.kind], time.Since(t.arrived)
	return t.deadline.IsZero() && time.Since(kind.leftAt) < 2*q.took &&
		waited+2*q.took > kind.leftAfter*3/4 && waited < kind.leftAfter*5/4
}

// measure notes how long an attempt took. One without an answer would have taken longer, so it
// never lowers the mean.
func (q *queue) measure(d time.Duration, answered bool) {
	if !answered {
		d = max(d, q.took)
	}
	if q.took == 0 {
		q.took = d
	}
	q.took += (d - q.took) / 8
}
