package record

import (
	"sync"
	"time"
)

// An unanswered describes an Acquire write that got no response. The write may still arrive, or may
// have arrived after its deadline.
type unanswered struct {
	write    string      // the write's ID
	old      string      // the object version that the write replaces
	before   stampedBody // the content of that version
	deadline time.Time   // on our clock; zero if the write must not be undone once it is applied
}

// needsUndo reports whether Load must cancel u. That is the case if o still has the version that u
// replaces, so that u may yet be applied. It is also the case if u is the last write to o, and may
// have been late. Once anybody else has written, u can neither be applied nor undone.
func (u *unanswered) needsUndo(o Object, b *stampedBody) bool {
	late := !u.deadline.IsZero() && !time.Now().Before(u.deadline)
	if o.Version == u.old {
		return true
	}
	return late && b.write() == u.write && o.Foreign == nil
}

// unansweredWrites holds the latest unanswered write of each key.
type unansweredWrites struct {
	mu    sync.Mutex
	byKey map[string]*unanswered // guarded by mu
}

func (s *unansweredWrites) of(key string) *unanswered {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byKey[key]
}

func (s *unansweredWrites) settle(key string, u *unanswered) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byKey[key] == u {
		delete(s.byKey, key)
	}
}

func (s *unansweredWrites) remember(key string, u *unanswered) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byKey == nil || len(s.byKey) >= maxNewKeys { // forget all when full; a late grant then stays until its TTL expires
		s.byKey = make(map[string]*unanswered)
	}
	s.byKey[key] = u
}
