//go:build unix

package lab

import (
	"github.com/pawlock/pawl/fence"
)

// pauses is what no lock can keep from happening: a holder that is stopped right after it
// has looked at its lease.
func pauses() []Scenario {
	return []Scenario{
		{
			Name: "paused", Title: "The holder is paused between checking its lease and writing", Store: "Redis or file",
			Guarantee: "Fencing", Predicted: []Anomaly{TwoHolders, LostUpdate},
			play: func(s *stage) { paused(s, s.anyPlace(), nil) },
		},
		{
			Name: "paused-fenced", Title: "The holder is paused between checking its lease and writing, and the resource checks tokens", Store: "Redis or file",
			Guarantee: "Fencing", Predicted: []Anomaly{TwoHolders, StaleRefused},
			play: func(s *stage) { paused(s, s.anyPlace(), new(fence.Memory)) },
		},
		{
			Name: "paused-held", Title: "The holder is paused between checking its lease and writing, and the lock is in the same database", Store: "SQLite",
			Guarantee: "Fencing", Predicted: []Anomaly{TwoHolders, StaleRefused},
			play: pausedHeld,
		},
		{
			Name: "paused-etcd", Title: "The holder is paused between checking its etcd lease and writing", Store: "etcd",
			Guarantee: "Fencing", Predicted: []Anomaly{TwoHolders, LostUpdate},
			play: func(s *stage) { paused(s, s.etcd(), nil) },
		},
	}
}

func paused(s *stage, store place, guard *fence.Memory) {
	a, b := s.process("A", "pawl", store.url()), s.client("B", store.backend(), long)
	account := s.account(guard)

	read := 0
	for a.next().Kind == Granted { // again if it has lost it before it looks
		read = account.read("A", "")
		a.goOn()
	}
	a.stop("as in a long garbage collection, or on a suspended machine")
	a.goOn() // as soon as it is awake
	s.until("the lock expires", store.free)
	s.record(store.stand().Name, Note, "frees the lock because its TTL has expired")
	b.acquire()
	b.work(account, 5)
	a.wake()
	a.next()
	account.write("A", a.token, read, 10)
}
