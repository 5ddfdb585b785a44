package redis

import (
	"time"

	"github.com/pawlock/pawl/driver"
)

// resubscribePause limits how often overtaken waiters replace a connection. That does not help if
// the holders may not publish, and each replacement makes all of its waiters retry.
const resubscribePause = 10 * time.Second

// A position is what a waiter knew when it began to wait.
type position struct {
	place     int    // in the key's queue; 0 if unknown
	lastToken uint64 // of the key
	messages  uint64 // how many notifications its session had received
}

// overtakenInSilence reports whether the waiter has missed its turn since earlier, while its session
// received nothing. A grant moves a waiter forward, unless it passes that waiter, which is then notified.
func (p position) overtakenInSilence(earlier position) bool {
	wasQueued := earlier.place > 0
	grantedSince := p.lastToken > earlier.lastToken
	movedForward := p.place < earlier.place
	notified := p.messages != earlier.messages

	overtaken := wasQueued && grantedSince && !movedForward
	return overtaken && !notified
}

// notePosition records where claim waits, and replaces its Pub/Sub connection if that seems to get
// no notifications.
//
// After a failover, the client libraries move their requests to the new master, but not their
// subscriptions. If the old master is cut off from its peers, it keeps answering pings, and relays
// no messages. Its waiters would then lose their places at every turn.
func (s *subscriber) notePosition(claim string, h *driver.HeldError) {
	var silent Subscription
	s.mu.Lock()
	if l := s.latches[claim]; l != nil {
		n, earlier := l.session, l.position
		l.position = position{h.Place, h.Last, n.messages}
		if l.position.overtakenInSilence(earlier) && time.Since(n.resubscribed) >= resubscribePause {
			silent, n.resubscribed = n.conn, time.Now()
		}
	}
	s.mu.Unlock()
	if silent != nil {
		go silent.Close() // The session then reconnects. Close may block while a write is in progress.
	}
}
