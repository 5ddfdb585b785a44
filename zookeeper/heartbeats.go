package zookeeper

import (
	"sync"
	"time"
)

// heartbeats records when the connected server heard from this session, for at least the last minute.
// Every request that gets a response counts as a heartbeat.
//
// The leader expires sessions, by its own clock. A follower reports its clients' heartbeats only when
// the leader polls it, twice per tick, and not when it forwards a request. If a follower fails, its
// unreported heartbeats are lost, and the session may expire one timeout after the last reported one.
//
// The client therefore counts the session timeout from the last request on its connection that was answered at
// least a tick before the renewal. If there is no such request, it counts from when it connected. It sends at least
// ten requests per session timeout. If the server's tick is longer than the tick option, the client uses the
// server's tick.
type heartbeats struct {
	mu   sync.Mutex
	list []heartbeat // the heartbeats of the current connection, oldest first; guarded by mu
}

// A heartbeat is a request that the server received at some time between sent and answered.
type heartbeat struct {
	sent, answered time.Time
	viaLeader      bool // a connect request, which the leader itself has handled by creating or moving the session
}

// heartbeatSpacing is the minimum interval between recorded heartbeats. heartbeatRetention is how long
// they are kept, which is longer than any caller waits for a grant's response.
const (
	heartbeatSpacing   = 250 * time.Millisecond
	heartbeatRetention = time.Minute
)

// connected records a new connection, whose connect request was sent at the given time. It discards
// the old connection's heartbeats, which may never have reached the leader.
func (s *heartbeats) connected(sent time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.list = []heartbeat{{sent: sent, viaLeader: true}}
}

// answered records a heartbeat, given the times of its request and its response.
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

// lastSeenByLeader returns the send time of the latest heartbeat that has certainly reached the
// leader, or the zero time if there is none.
//
// Call it only after the leader has handled a request on this connection. The argument sent must be
// no later than that request's send time. Followers report at least once per tick, so the leader
// knows of every heartbeat that was answered at least one tick before sent.
func (s *heartbeats) lastSeenByLeader(sent time.Time, tick time.Duration) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := len(s.list) - 1; i >= 0; i-- {
		beat := s.list[i]
		if beat.viaLeader || sent.Sub(beat.answered) >= tick {
			return beat.sent
		}
	}
	return time.Time{}
}
