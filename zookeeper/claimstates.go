package zookeeper

import "github.com/pawlock/pawl/internal/recent"

// claimStates holds the state of every waiting claim, without a limit, and of the most recent other
// claims. It is not safe for concurrent use.
type claimStates struct {
	waiting map[string]waiterState  // keyed by claim ID
	groups  map[string]*waiterGroup // keyed by the path of the key's container node
	others  recent.Map[string, claimState]
}

type waiterState struct {
	claimState
	group *waiterGroup
}

func (s *claimStates) get(id string) (claimState, bool) {
	if w, ok := s.waiting[id]; ok {
		return w.claimState, true
	}
	return s.others.Get(id)
}

func (s *claimStates) set(id string, t claimState) {
	if w, ok := s.waiting[id]; ok {
		s.waiting[id] = waiterState{t, w.group}
		return
	}
	s.others.Set(id, t)
}

// beginWait adds the claim id to the waiter group below dir.
func (s *claimStates) beginWait(id, dir string) {
	if _, ok := s.waiting[id]; ok {
		return
	}
	if s.waiting == nil {
		s.waiting, s.groups = make(map[string]waiterState), make(map[string]*waiterGroup)
	}
	if s.groups[dir] == nil {
		s.groups[dir] = &waiterGroup{dir: dir}
	}
	t, _ := s.others.Get(id)
	s.waiting[id] = waiterState{t, s.groups[dir]}
	s.groups[dir].size++
}

// endWait takes the claim id out of its waiter group. A waiter group ends with its last claim.
func (s *claimStates) endWait(id string) {
	w, ok := s.waiting[id]
	if !ok {
		return
	}
	delete(s.waiting, id)
	s.others.Set(id, w.claimState)
	if w.group.size--; w.group.size == 0 {
		delete(s.groups, w.group.dir)
	}
}

// beginWait marks the claim with the given ID as waiting, just before its node is created. It stays
// marked until it holds the key, or its node is gone.
func (b *backend) beginWait(id, dir string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.states.beginWait(id, dir)
}

// endWait undoes beginWait for a claim whose node was not created.
func (b *backend) endWait(id string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.states.endWait(id)
}
