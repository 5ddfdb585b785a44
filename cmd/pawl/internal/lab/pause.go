//go:build unix

package lab

import (
	"github.com/pawlock/pawl/fence"
)

// pauses returns the scenarios in which the holder is paused right after it has checked its lease. No
// lock can prevent that.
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
	// A reports a Granted step, and then its successful lease check, which ends this loop. If the check
	// fails, as on a busy machine, A acquires the lock again and reports another Granted step.
	for a.next().Kind == Granted {
		read = account.read("A", "")
		a.goOn()
	}
	a.stop("as in a long garbage collection, or on a suspended machine")
	a.goOn() // A is paused, so it reads this message and continues only after a.wake
	s.until("the lock expires", store.free)
	s.record(store.stand().Name, Note, "frees the lock because its TTL has expired")
	b.acquire()
	b.work(account, 5)
	a.wake()
	a.next()
	account.write("A", a.token, read, 10)
}
