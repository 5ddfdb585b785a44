//go:build unix

package lab

import (
	"time"

	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/fence"
)

// long is the TTL of a lock that is not meant to expire in its scenario.
const long = time.Minute

// expiry returns the scenarios in which a lock expires while its holder is still working.
func expiry() []Scenario {
	return []Scenario{
		{
			Name: "expired", Title: "The lock expires while the holder is still working", Store: "Redis",
			Guarantee: "Expiry", Predicted: []Anomaly{TwoHolders, LostUpdate}, play: expired,
		},
		{
			Name: "expired-fenced", Title: "The lock expires while the holder is still working, and the resource checks tokens", Store: "Redis or file",
			Guarantee: "Fencing", Predicted: []Anomaly{StaleRefused}, play: expiredFenced,
		},
	}
}

func expired(s *stage) {
	store := s.redis("redis")
	a, b := store.diy("A"), store.diy("B")
	account := s.account(nil)

	a.lock(400 * time.Millisecond)
	read := account.read("A", ", and takes longer than expected")
	s.until("the lock expires", store.free)
	s.record("redis", Note, "deletes the key because its TTL has expired. A is not notified")
	b.lock(long)
	account.write("B", pawl.Token{}, account.read("B", ""), 5)
	account.write("A", pawl.Token{}, read, 10)
}

func expiredFenced(s *stage) {
	store := s.anyPlace()
	way := &wire{Backend: store.backend()}
	a, b := s.client("A", way, time.Second), s.client("B", store.backend(), long)
	account := s.account(new(fence.Memory))

	a.acquire()
	token := a.lease.Token()
	way.cut(s)
	a.trouble = CutOff
	read := account.read("A", ", and is cut off from the store: it can't renew")
	a.awaitLoss()
	s.record("A", Note, "continues without checking its lease, which has expired by its own clock")
	s.until("the lock expires", store.free)
	s.record(store.stand().Name, Note, "frees the lock because its TTL has expired")
	b.acquire()
	b.work(account, 5)
	account.write("A", token, read, 10)
}
