//go:build unix

package lab

import (
	"github.com/pawlock/pawl"
	"github.com/pawlock/pawl/driver"
	"github.com/pawlock/pawl/redis"
)

// failovers returns the scenarios in which the Redis master dies.
func failovers() []Scenario {
	return []Scenario{
		{
			Name: "failover", Title: "The master dies before its replica has the lock, with quarantine=off", Store: "Redis",
			Guarantee: "Exclusion", Predicted: []Anomaly{TwoHolders, LostUpdate}, play: failover,
		},
		{
			Name: "failover-wait", Title: "The master dies, but a grant counts only once a replica has it (WAIT)", Store: "Redis",
			Guarantee: "Durability", Predicted: []Anomaly{Unavailable}, play: failoverWait,
		},
		{
			Name: "failover-wait-other", Title: "The master dies, one replica has the lock (WAIT), and the other one is promoted", Store: "Redis",
			Guarantee: "Durability", Predicted: []Anomaly{TwoHolders, LostUpdate}, play: failoverWaitOther,
		},
		{
			Name: "failover-quarantine", Title: "The master dies before its replica has the lock, and the promoted replica waits before granting locks, as by default", Store: "Redis",
			Guarantee: "Exclusion", Predicted: []Anomaly{Unavailable}, play: failoverQuarantine,
		},
	}
}

// unguarded returns the options of the scenarios that show what Redis does by itself.
func unguarded() *redis.Options { return &redis.Options{NoQuarantine: true} }

func failover(s *stage) {
	master := s.redis("master")
	replica := s.replica("replica", master)
	forA, forB := s.alias(master), s.alias(master)
	a, b := s.client("A", forA.backend(unguarded()), long), s.client("B", forB.backend(unguarded()), long)
	account := s.account(nil)

	replica.fallBehind(master)
	a.acquire()
	overtaken(a, b, account, func() {
		master.fail()
		replica.promote()
		forB.Store(replica)
	})
	forA.Store(replica)
	a.learn()
}

// overtaken plays the steps that lead to a lost update. Client a reads the balance, and the callback
// injects a fault. Then client b acquires the lock and writes. Finally client a, which still believes
// that it holds the lock, writes too.
func overtaken(a, b *client, account *account, happens func()) {
	read := account.read(a.name, "")
	happens()
	b.acquire()
	b.work(account, 5)
	account.write(a.name, a.lease.Token(), read, 10)
}

// fail kills the master.
func (r *server) fail() {
	r.crash()
	r.s.record(r.name, Note, "dies")
}

func failoverWait(s *stage) {
	master := s.redis("master")
	replica := s.replica("replica", master)
	acknowledged := &redis.Options{Durability: redis.Durability{Replicas: 1}, NoQuarantine: true}
	forA := s.alias(master)
	a, b := s.client("A", forA.backend(acknowledged), long), s.client("B", s.alias(replica).backend(unguarded()), long)

	replica.fallBehind(master)
	a.attempt(driver.ErrRefused)
	replica.catchUp(master)
	a.attempt()
	master.fail()
	replica.promote()
	b.attempt(pawl.ErrHeld)
	forA.Store(replica)
}

func failoverWaitOther(s *stage) {
	master := s.redis("master")
	one, two := s.replica("replica-1", master), s.replica("replica-2", master)
	acknowledged := &redis.Options{Durability: redis.Durability{Replicas: 1}, NoQuarantine: true}
	forA, forB := s.alias(master), s.alias(master)
	a, b := s.client("A", forA.backend(acknowledged), long), s.client("B", forB.backend(acknowledged), long)
	account := s.account(nil)

	two.fallBehind(master)
	one.awaitLink(master)
	a.attempt()
	overtaken(a, b, account, func() {
		master.fail()
		two.promote()
		one.follow(two)
		forB.Store(two)
	})
	forA.Store(two)
	a.learn()
}

func failoverQuarantine(s *stage) {
	master := s.redis("master")
	replica := s.replica("replica", master)
	forA, forB := s.alias(master), s.alias(master)
	a, b := s.client("A", forA.backend(nil), long), s.client("B", forB.backend(nil), long)
	account := s.account(nil)

	replica.fallBehind(master)
	a.acquire()
	account.read("A", "")
	master.fail()
	replica.promote()
	forA.Store(replica)
	forB.Store(replica)
	a.awaitLoss()
	s.record("A", Note, "finds the new master without its lock, reports that, and stops")
	b.attempt(driver.ErrRefused)
	replica.skipPause()
	b.attempt()
	b.work(account, 5)
}

// skipPause ends the full pause of r, as an operator may when nobody holds a lock.
func (r *server) skipPause() {
	keys, err := r.rdb.Keys(r.s.ctx, "pawl.master:*").Result()
	r.s.must("find the marker", err)
	r.s.must("end the pause", r.rdb.Del(r.s.ctx, keys...).Err())
	r.s.record(r.name, Note, "would wait until all earlier leases have expired. The lab skips that time")
}
