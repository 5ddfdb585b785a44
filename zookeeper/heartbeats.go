package zookeeper

import (
	"sync"
	"time"
)

// signs are the signs of life that a session has given to the server it is
// connected to, those of the last minute at least.
//
// Sessions end on the clock of the leader. A follower reports the signs of life of its
// clients only when the leader asks, twice in a tick. It does not do so when it passes on
// a request. So if a follower is lost, its last signs are lost with it. Then the session
// may end one timeout after the sign before.
type heartbeats struct {
	mu   sync.Mutex
	list []heartbeat // of this connection, oldest first; guarded by mu
}

// A sign was sent, and the server had it when it answered.
type heartbeat struct {
	sent, answered time.Time
	viaLeader      bool // it went through the leader: that one began or moved the session
}

// apart is the least time between two signs of the list, and useful for how long
// they are of use, which is longer than anybody waits for a grant.
const (
	heartbeatSpacing   = 250 * time.Millisecond
	heartbeatRetention = time.Minute
)

// connected notes that the session has a new connection, which was requested at sent. The
// signs on the old connection may never have reached the leader.
func (s *heartbeats) connected(sent time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.list = []heartbeat{{sent: sent, viaLeader: true}}
}

// answered notes the answer to what was sent at sent.
func (s *heartbeats) answered(sent, at time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := len(s.list); n > 0 && at.Sub(s.list[n-1].answered) < heartbeatSpacing {
		return
	}
	s.list = append(s.list, heartbeat{sent: sent, answered: at})
	for len(s.list) > 1 && at.Sub(s.list[1].answered) > heartbeatRetention {
		s.list = s.list[1:]
	}
}

// told returns when the last sign was sent that the leader certainly knew. The leader has
// just had a request on this connection, sent at sent or later. Its followers report once
// in a tick at the latest. If no sign is known, the result is zero.
func (s *heartbeats) lastSeenByLeader(sent time.Time, tick time.Duration) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := len(s.list) - 1; i >= 0; i-- {
		if g := s.list[i]; g.viaLeader || sent.Sub(g.answered) >= tick {
			return g.sent
		}
	}
	return time.Time{}
}
