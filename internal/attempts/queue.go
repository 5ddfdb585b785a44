package attempts

import (
	"container/list"
	"time"
)

// A queue decides which waiting attempt gets the next turn. It rotates among the kinds, and
// within a kind among the keys. It is not safe for concurrent use.
type queue struct {
	size, running int
	batches       bool // the attempts of a group share one turn
	groups        map[groupName]*group
	due           [Placed]list.List // for each kind, the groups that have a waiter and may have another turn
	kind          Kind              // of the last turn
	late          list.List         // turns that had too little time left when they were next
	took          time.Duration     // the mean time of recent attempts
}

type groupName struct {
	key  string
	kind Kind
}

// A group has the attempts of one kind for one key.
type group struct {
	groupName
	members, running int
	waiting          list.List     // of turns, in order of arrival
	element          *list.Element // in queue.due, or nil
}

// full reports whether g has three quarters of all turns. Readers and semaphores wait for each
// other inside a backend, so their key would gather all turns.
func (q *queue) full(g *group) bool { return !q.batches && g.running >= q.size-q.size/4 }

// count adds n, which is 1 or -1, to the attempts of g that are under way.
func (q *queue) count(g *group, n int) {
	if !q.batches || g.running == 0 || g.running+n == 0 {
		q.running += n
	}
	g.running += n
}

// add begins t, or lets it wait for t.ready.
func (q *queue) add(t *Turn, name groupName) {
	g := q.groups[name]
	if g == nil {
		g = &group{groupName: name}
		q.groups[name] = g
	}
	t.group = g
	g.members++
	if q.running < q.size && !q.full(g) {
		q.count(g, 1)
		return
	}
	t.ready, t.element = make(chan struct{}), g.waiting.PushBack(t)
	q.update(g)
}

// remove ends t, whether it has begun or waits, and gives out the free turns.
func (q *queue) remove(t *Turn) {
	g := t.group
	if t.element == nil {
		q.count(g, -1)
	} else {
		g.waiting.Remove(t.element) // a list ignores an element of another list
		q.late.Remove(t.element)
	}
	if g.members--; g.members == 0 {
		delete(q.groups, g.groupName)
	}
	q.update(g)
	for q.running < q.size {
		next := q.next()
		if next == nil {
			return
		}
		q.begin(next)
		for waiting := &next.group.waiting; q.batches && waiting.Len() > 0; {
			q.begin(waiting.Remove(waiting.Front()).(*Turn))
		}
		q.update(next.group)
	}
}

// begin wakes t, which has been taken out of its list.
func (q *queue) begin(t *Turn) {
	q.count(t.group, 1)
	t.element = nil
	close(t.ready)
}

// update adds g to the groups that are due, or takes it out.
func (q *queue) update(g *group) {
	switch due := g.waiting.Len() > 0 && !q.full(g); {
	case due && g.element == nil:
		g.element = q.due[g.kind].PushBack(g)
	case !due && g.element != nil:
		q.due[g.kind].Remove(g.element)
		g.element = nil
	}
}

// next takes the next turn out of its list. It returns nil if none is to begin.
//
// In a long queue each caller is next just before its deadline, and then all attempts time out.
// So next passes over such callers. But the store may be quick again, as after a short stall. So
// if nothing else is under way, one of them finds that out.
func (q *queue) next() *Turn {
	for range q.due {
		q.kind = (q.kind + 1) % Placed
		for due := &q.due[q.kind]; due.Len() > 0; {
			g := due.Front().Value.(*group)
			due.MoveToBack(g.element)
			t := g.waiting.Remove(g.waiting.Front()).(*Turn)
			if q.hasTime(t) {
				return t
			}
			t.element = q.late.PushBack(t)
			q.update(g)
		}
	}
	if last := q.late.Back(); last != nil {
		if t := last.Value.(*Turn); q.running == 0 || q.hasTime(t) && !q.full(t.group) {
			q.late.Remove(last)
			return t
		}
	}
	return nil
}

// hasTime reports whether t can expect its answer. That takes twice the mean time, because half
// of all attempts take longer than the mean.
func (q *queue) hasTime(t *Turn) bool {
	return t.deadline.IsZero() || time.Until(t.deadline) >= min(2*q.took, t.timeout)
}

// measure notes how long an attempt took.
func (q *queue) measure(d time.Duration) {
	if q.took == 0 {
		q.took = d
	}
	q.took += (d - q.took) / 8
}
